package lockcmd

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"lockstep/client"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
)

func followValue(ctx context.Context, conn *cli.Connector, out cli.Output, path string, flags *cli.ReadFlags) error {
	ctx, stop := cli.CancelOnPipeClose(ctx, out.Stdout)
	defer stop()
	c, err := conn.Open(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	readCtx, cancel := context.WithTimeout(ctx, conn.Timeout)
	defer cancel()
	lock, read, err := c.GetLock(readCtx, path, flags.Options()...)
	if err != nil {
		return err
	}
	shown := lock.Value
	if err := printValueChange(out, *flags.Format, path, shown); err != nil {
		return err
	}
	for e, err := range cli.Watch(ctx, c, out, path, client.WatchExact(), client.WatchAfter(read.Position)) {
		var value *client.Value
		switch gap, isGap := errors.AsType[*client.CompactedError](err); {
		case isGap:
			out.Notef("%s; continuing from the current value", render.FormatWatchGapReason(gap))
			if i := slices.IndexFunc(gap.Locks, func(l client.LockInfo) bool { return l.Path == path }); i >= 0 {
				value = gap.Locks[i].Value
			}
		case err != nil:
			return err
		case e.Kind == client.EventValueSet:
			value = e.Value
		case e.Kind != client.EventValueCleared:
			continue
		}
		if valueVersionOrZero(value) == valueVersionOrZero(shown) {
			continue
		}
		shown = value
		if err := printValueChange(out, *flags.Format, path, shown); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

func valueVersionOrZero(value *client.Value) client.Version {
	return cmp.Or(value, &client.Value{}).Version
}

func printValueChange(out cli.Output, format render.Format, path string, value *client.Value) error {
	switch {
	case format != render.FormatTable:
		return render.EncodeStreamItem(out.Stdout, format, valueOutput{Path: path, Value: value})
	case value == nil:
		return printValueLine(out.Stdout, []byte("\n"))
	default:
		return printValueLine(out.Stdout, value.Data)
	}
}
