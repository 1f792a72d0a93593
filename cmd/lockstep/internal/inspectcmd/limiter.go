package inspectcmd

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/ratelimit"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
)

func rateLimiterCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "limiter PATH --rate N --period DURATION",
		Short: "Show a rate limiter's remaining permits",
		Long: `Show a rate limiter's remaining permits without consuming any. Specify the same settings as the
application, because the cluster does not store them. Another period or key selects another bucket,
which appears full if it is not in use. Requires the acquire permission on PATH.`,
		Example: `  lockstep limiter /rates/mail --rate 100 --period 1m
  lockstep limiter /rates/login --rate 5 --period 1h --key ann@example.com`,
		Args: cli.ExactArgs("PATH"),
	}
	format := render.AddOutputFlag(cmd)
	rate := cmd.Flags().Int("rate", 0, "number of permits per period")
	period := cmd.Flags().Duration("period", 0, "the limit's period")
	burst := cmd.Flags().Int("burst", 0, "bucket size (default: the rate)")
	key := cmd.Flags().String("key", "", "show the bucket for this key")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if *rate <= 0 || *period <= 0 {
			return cli.Usagef("lockstep limiter: specify a positive --rate and --period, such as --rate 100 --period 1m")
		}
		return nil
	}
	cmd.RunE = conn.WrapRunE(func(ctx context.Context, c *client.Client, args []string) error {
		path, size := args[0], cmp.Or(*burst, *rate)
		result, err := ratelimit.New(c, path, *rate, *period, ratelimit.WithBurst(size)).ForKey(*key).Peek(ctx)
		if err != nil {
			return err
		}
		limiter := render.RateLimiterStatus{Path: path, RemainingPermits: result.Remaining, Burst: size, RetryAfter: result.RetryAfter}
		return render.WriteRateLimiter(out.Stdout, *format, limiter)
	})
	return cmd
}
