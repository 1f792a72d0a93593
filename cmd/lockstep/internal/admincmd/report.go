package admincmd

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/configfile"
	"lockstep/internal/prose"
)

const maxNodeReportBytes = 64 << 20

type reportOutput struct {
	File      string       `json:"file"`
	SizeBytes int64        `json:"bytes"`
	Nodes     []nodeReport `json:"nodes"`
}

type nodeReport struct {
	Node         string `json:"node"`
	FetchProblem string `json:"problem,omitempty"`
	files        []*zip.File
	err          error
}

func (n nodeReport) wasReachable() bool {
	return n.err == nil || errors.Is(n.err, client.ErrNotPermitted)
}

func reportCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "report [FILE | DIRECTORY | -]",
		SuggestFor: []string{"debug", "bug", "diagnose", "support"},
		Short:      "Collect diagnostics for a bug report",
		Long: `Save recent events, logs, metrics, configuration, locks and sessions from all reachable nodes to
a ZIP file. Requires operator access, and works without a quorum.

The report contains no secrets or lock values, but it does include lock paths, client addresses
and labels. Review it before sharing.`,
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
  69   no node returned a report
  77   permission denied`),
		Example: `  lockstep report
  lockstep report /tmp/stuck-deploy.zip
  ssh ops1 lockstep report - > report.zip`,
		Args: cli.MinArgs(0, "FILE"),
	}
	format := render.AddOutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		file, err := resolveReportFileName(cmp.Or(cli.OptionalArg(args, 0), "."), out)
		if err != nil {
			return err
		}
		nodes, err := fetchAllReports(cmd.Context(), conn, out)
		if err != nil {
			return err
		}
		archive, err := buildReportArchive(nodes)
		if err != nil {
			return err
		}
		if file == "-" {
			_, err := out.Stdout.Write(archive)
			return err
		}
		if err := configfile.WriteAtomic(file, archive, 0o600); err != nil {
			return fmt.Errorf("cannot write %s: %w", file, err)
		}
		saved := reportOutput{file, int64(len(archive)), nodes}
		if *format != render.FormatTable {
			return render.EncodeDocument(out.Stdout, *format, saved)
		}
		return render.Fprintf(out.Stdout,
			"Saved %s (%s).\nThe report contains no secrets or values, but it includes lock, client and host names.\n",
			file, prose.FormatBytes(saved.SizeBytes))
	}
	return cmd
}

// resolveReportFileName resolves the command's argument to an unused file name, or "-" for standard output.
func resolveReportFileName(dst string, out cli.Output) (string, error) {
	if dst == "-" {
		if cli.IsTerminal(out.Stdout) {
			return "", cli.Usagef("lockstep report: standard output is a terminal; redirect it or specify a file")
		}
		return dst, nil
	}
	if info, err := os.Stat(dst); err == nil && info.IsDir() {
		dst = filepath.Join(dst, "lockstep-report-"+time.Now().UTC().Format("20060102T150405Z")+".zip")
	}
	if _, err := os.Lstat(dst); err == nil {
		return "", cli.Usagef("lockstep report: %s already exists; choose another name", dst)
	}
	if _, err := os.Stat(filepath.Dir(dst)); errors.Is(err, fs.ErrNotExist) {
		return "", cli.Usagef("lockstep report: the directory %s does not exist: create it, or choose another", filepath.Dir(dst))
	}
	return dst, nil
}

// fetchAllReports collects reports from all nodes. It succeeds if at least one node returns a report.
func fetchAllReports(ctx context.Context, conn *cli.Connector, out cli.Output) ([]nodeReport, error) {
	c, err := conn.Open(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	nodes := fetchReportsFromMembers(ctx, c)
	if !slices.ContainsFunc(nodes, nodeReport.wasReachable) {
		nodes = fetchReportsViaEndpoints(ctx, c, conn.ResolveConfig().Endpoints, nodes)
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	none := !slices.ContainsFunc(nodes, func(n nodeReport) bool { return n.err == nil })
	for i, n := range nodes {
		if none && errors.Is(n.err, client.ErrNotPermitted) {
			return nil, n.err
		}
		if n.err != nil {
			nodes[i].FetchProblem = cli.FormatError(n.err)
			out.Notef("no report from %s: %s", n.Node, nodes[i].FetchProblem)
		}
	}
	if none {
		return nil, &cli.Error{
			Message: "no node returned a report", ExitCode: cli.ExitUnavailable, Hint: "collect each node's log and metrics instead",
		}
	}
	return nodes, nil
}

func fetchReportsFromMembers(ctx context.Context, c *client.Client) []nodeReport {
	members := c.Home().Members()
	nodes := make([]nodeReport, len(members))
	var fetching sync.WaitGroup
	for i, m := range members {
		fetching.Go(func() {
			files, err := fetchNodeReport(ctx, c, m.Address)
			nodes[i] = nodeReport{Node: m.Node, files: files, err: err}
		})
	}
	fetching.Wait()
	return nodes
}

// fetchReportsViaEndpoints fetches reports through the configured endpoints, which may be tunnels
// or load balancers.
func fetchReportsViaEndpoints(ctx context.Context, c *client.Client, endpoints []string, nodes []nodeReport) []nodeReport {
	for _, endpoint := range endpoints {
		if slices.ContainsFunc(c.Home().Members(), func(m client.Member) bool { return m.Address == endpoint }) {
			continue
		}
		files, err := fetchNodeReport(ctx, c, endpoint)
		nodes = append(nodes, nodeReport{Node: "at-" + strings.ReplaceAll(endpoint, ":", "-"), files: files, err: err})
	}
	return nodes
}

func fetchNodeReport(ctx context.Context, c *client.Client, address string) ([]*zip.File, error) {
	var report nodeReportBuffer
	if err := admin.New(c).DiagnosticReport(ctx, address, &report); err != nil {
		return nil, err
	}
	archive, err := zip.NewReader(bytes.NewReader(report), int64(len(report)))
	if err != nil {
		return nil, fmt.Errorf("invalid report: %w", err)
	}
	return archive.File, nil
}

// nodeReportBuffer holds up to maxNodeReportBytes bytes.
type nodeReportBuffer []byte

func (b *nodeReportBuffer) Write(p []byte) (int, error) {
	if len(*b)+len(p) > maxNodeReportBytes {
		return 0, errors.New("the report is too large")
	}
	*b = append(*b, p...)
	return len(p), nil
}

// buildReportArchive builds a ZIP file with one directory per node. Nodes that failed are listed in missing.txt.
func buildReportArchive(nodes []nodeReport) ([]byte, error) {
	var joined bytes.Buffer
	var missing strings.Builder
	archive := zip.NewWriter(&joined)
	for _, n := range nodes {
		if n.err != nil {
			fmt.Fprintf(&missing, "%s: %s\n", n.Node, n.FetchProblem)
		}
		for _, f := range n.files {
			f.Name = n.Node + "/" + f.Name
			if !fs.ValidPath(f.Name) || strings.Contains(f.Name, `\`) {
				return nil, fmt.Errorf("%s sent a file with an unsafe name: %q", n.Node, f.Name)
			}
			if err := archive.Copy(f); err != nil {
				return nil, fmt.Errorf("the report from %s is corrupt: %w", n.Node, err)
			}
		}
	}
	if missing.Len() > 0 {
		f, err := archive.CreateHeader(&zip.FileHeader{Name: "missing.txt", Modified: time.Now()})
		if err != nil {
			return nil, err
		}
		fmt.Fprint(f, missing.String())
	}
	err := archive.Close()
	return joined.Bytes(), err
}
