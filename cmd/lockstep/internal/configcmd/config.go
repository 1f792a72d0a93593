package configcmd

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/clientconfig"
)

// Command returns the "lockstep config" command.
func Command(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "config",
		SuggestFor: []string{"configuration", "context", "settings"},
		Short:      "Show or edit the client configuration",
		Long: `Show and validate the current connection settings, including the source of each value. This
command does not connect to the cluster.

Clusters in ~/.config/lockstep/client.yaml override clusters with the same name in
/etc/lockstep/client.yaml. Use --config or LOCKSTEP_CONFIG to read a different file instead.`,
		Example: `  lockstep config
  lockstep config --cluster orders -o json
  lockstep config add orders --endpoints 10.0.0.1:7411 --ca ca.pem --cert client.pem --key client-key.pem
  lockstep config use orders`,
		Args: cmdline.RejectUnknownSubcommand,
	}
	format := render.AddOutputFlag(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		config, problem := effectiveConfig(conn, time.Now())
		if problem != nil {
			config.ErrorMessage = cli.FormatError(problem)
		}
		return errors.Join(render.WriteConfig(out.Stdout, *format, config), problem)
	}
	cmd.AddCommand(addClusterCommand(conn, out), useClusterCommand(conn, out))
	return cmd
}

// effectiveConfig returns the effective configuration, and the first error that would prevent a connection.
func effectiveConfig(conn *cli.Connector, now time.Time) (render.ClientConfig, error) {
	config := render.ClientConfig{Clusters: []render.ConfiguredCluster{}}
	if all, err := clientconfig.LoadClusters(conn.ConfigOptions); err == nil { // Find reports any relevant error below
		for _, c := range all.Clusters {
			certificate, _ := cli.CheckCertificate(
				&clientconfig.ResolvedConfig{
					CA: clientconfig.SourcedValue{Value: c.CA}, Cert: clientconfig.SourcedValue{Value: c.Cert},
					Key: clientconfig.SourcedValue{Value: c.Key},
				}, now)
			config.Clusters = append(config.Clusters, render.ConfiguredCluster{
				Name: c.Name, IsDefault: c.Name == all.DefaultName || len(all.Clusters) == 1,
				Endpoints: c.Endpoints, Certificate: certificate, Source: c.DefinedAt.String(),
			})
		}
	}
	found, err := clientconfig.Resolve(conn.ConfigOptions)
	if err != nil {
		return config, fmt.Errorf("%w: %w", cli.ErrInvalidConfig, err)
	}
	certificate, err := cli.CheckCertificate(found, now)
	flag := func(v clientconfig.SourcedValue, name string) clientconfig.SourcedValue {
		if v.Source == clientconfig.ExplicitOptionSource && v.Value != "" {
			v.Source = name
		}
		return v
	}
	endpoints := flag(clientconfig.SourcedValue{Value: found.Endpoints[0], Source: found.EndpointsSource}, "--endpoints")
	config.EffectiveSettings = &render.ConnectionSettings{
		Cluster: flag(found.Cluster, "--cluster"), Endpoints: render.EndpointsSetting{Value: found.Endpoints, Source: endpoints.Source},
		CAFile: flag(found.CA, "--ca"), CertFile: flag(found.Cert, "--cert"), KeyFile: flag(found.Key, "--key"), Certificate: certificate,
		Transport: flag(found.Transport, "--transport"), ServerName: found.ServerName, UseOnlyEndpoints: found.OnlyEndpoints,
	}
	return config, err
}
