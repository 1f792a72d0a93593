package lockcmd

import (
	"errors"
	"fmt"
	"strings"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/clientext"
	"lockstep/internal/prose"
)

// parseLockRequests parses the paths to lock. Each may be prefixed with a mode or permit count, such as "shared:".
// The prefix is unambiguous because paths start with a slash. Error messages start with command.
func parseLockRequests(out cli.Output, command string, args []string) ([]client.LockRequest, error) {
	all := make([]client.LockRequest, len(args))
	for i, arg := range args {
		w, err := parseLockRequest(command, arg)
		if err == nil {
			err = cli.CheckPath(command, w.Path)
		}
		if err != nil {
			return nil, err
		}
		all[i] = w
	}
	if problem, ok := errors.AsType[*client.Error](clientext.CheckRequests(all)); ok {
		return nil, cli.Usagef("%s: %s", command, problem.Detail)
	}
	for i, w := range all {
		if path, modeText := cutModeSuffix(args[i]); modeText != "" && w.Path == args[i] {
			out.Notef("treating %s as a literal path: the suffix %s is not a mode; to lock %s in that mode, use %s; "+
				"to silence this warning, add a mode prefix, such as %s",
				w.Path, modeText, path, modeText+":"+prose.SafeShellArg(path, "PATH"), "X:"+prose.SafeShellArg(w.Path, "PATH"))
		}
	}
	return all, nil
}

func parseLockRequest(command, arg string) (client.LockRequest, error) {
	modeText, path, found := strings.Cut(arg, ":/")
	if strings.HasPrefix(arg, "/") || !found {
		return client.LockRequest{Path: arg}, nil
	}
	w, err := parseModePrefix(modeText)
	if err != nil {
		return w, cli.Usagef("%s: %v", command, err)
	}
	if w.Mode == 0 && w.Permits == 0 {
		return w, cli.Usagef("%s: %s: unknown mode %s: must be IS, IX, S, SIX, X, or permits such as 2of5",
			command, cli.QuoteUserInput(arg), cli.QuoteUserInput(modeText))
	}
	w.Path = "/" + path
	return w, nil
}

// parseModePrefix parses a mode, or permits such as 2of5. It returns the zero request for any other string.
func parseModePrefix(modeText string) (client.LockRequest, error) {
	if mode, err := client.ParseMode(modeText); err == nil {
		return client.LockRequest{Mode: mode}, nil
	}
	if n, total, isPermits := strings.Cut(modeText, "of"); isPermits && isNumber(n) && isNumber(total) {
		n, total, err := parsePermits(n + "/" + total)
		return client.LockRequest{Permits: n, TotalPermits: total}, err
	}
	return client.LockRequest{}, nil
}

// cutModeSuffix splits a path that ends in something like ":shared", which the user probably meant as a mode.
func cutModeSuffix(arg string) (path, modeText string) {
	i := strings.LastIndexByte(arg, ':')
	if i < 0 || cli.CheckPath("", arg[:i]) != nil {
		return arg, ""
	}
	if w, err := parseModePrefix(arg[i+1:]); err != nil || w.Mode == 0 && w.Permits == 0 {
		return arg, ""
	}
	return arg[:i], arg[i+1:]
}

func isNumber(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }

// parsePermits parses a number of permits and their total, such as 1/5.
func parsePermits(s string) (n, total uint32, err error) {
	if _, err := fmt.Sscanf(s+"\n", "%d/%d\n", &n, &total); err != nil || n == 0 || n > total {
		return 0, 0, fmt.Errorf("invalid permits %s: expected N/TOTAL with N between 1 and TOTAL, such as 1/5", s)
	}
	return n, total, nil
}
