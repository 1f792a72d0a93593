package configcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/render"
	"lockstep/cmd/internal/validate"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/clientconfig"
	"lockstep/internal/prose"
)

func addClusterCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var replace bool
	cmd := &cobra.Command{
		Use:        "add CLUSTER --endpoints ADDRESSES --ca FILE --cert FILE --key FILE",
		SuggestFor: []string{"set", "set-cluster", "create"},
		Short:      "Add a cluster to the configuration file",
		Long: `Save a cluster's endpoints and certificate paths to ~/.config/lockstep/client.yaml, or to the
file specified by --config or LOCKSTEP_CONFIG. CLUSTER must match the cluster name configured on
the nodes.`,
		Example: `  lockstep config add orders --endpoints 10.0.0.1:7411,10.0.0.2:7411 --ca ca.pem --cert client.pem --key client-key.pem
  lockstep config add dev --data ./data`,
		Args: cli.ExactArgs("CLUSTER"),
	}
	cmd.Flags().BoolVar(&replace, "replace", false, "replace the cluster if it is already in the file")
	cmd.RunE = func(_ *cobra.Command, args []string) error { return addCluster(conn, out, args[0], replace) }
	return cmd
}

func addCluster(conn *cli.Connector, out cli.Output, name string, replace bool) error {
	if err := validate.ClusterName(name); err != nil {
		return cli.Usagef("lockstep config add: %w", err)
	}
	request := conn.ConfigOptions
	request.Cluster = ""
	found, err := clientconfig.ResolveExplicit(request)
	if err != nil {
		return fmt.Errorf("%w: %w", cli.ErrInvalidConfig, err)
	}
	for _, address := range found.Endpoints {
		if err := validate.Address(address); err != nil {
			return cli.Usagef("lockstep config add: --endpoints: %w", err)
		}
	}
	if slices.Contains([]string{found.CA.Value, found.Cert.Value, found.Key.Value}, clientconfig.InlinePEMPlaceholder) {
		return cli.Usagef("lockstep config add: cannot save inline certificates; specify files with --ca, --cert and --key")
	}
	if _, err := cli.CheckCertificate(found, time.Now()); err != nil {
		return err
	}
	before, err := readConfiguredClusters(conn)
	if errors.Is(err, fs.ErrPermission) { // the system file may be unreadable, but the user file can still be written
		before, err = &clientconfig.ClusterSet{}, nil
	}
	if err != nil {
		return err
	}
	return editConfigFile(conn, out, func(edit *clientconfig.FileEditor) (summary string, err error) {
		err = edit.PutCluster(&clientconfig.Cluster{
			Name: name, Endpoints: found.Endpoints, CA: found.CA.Value, Cert: found.Cert.Value, Key: found.Key.Value,
			Transport: found.Transport.Value, ServerName: found.ServerName.Value, OnlyEndpoints: found.OnlyEndpoints.Value,
		}, replace)
		if errors.Is(err, clientconfig.ErrClusterExists) {
			return "", cli.Usagef("lockstep config add: %w; use --replace to overwrite it", err)
		}
		// A single cluster is the implicit default. Keep it as the default when adding a second one.
		if before.DefaultName == "" && len(before.Clusters) == 1 && before.Clusters[0].Name != name {
			edit.SetDefault(before.Clusters[0].Name)
			return fmt.Sprintf("Added cluster %s. The default is still %s; run `lockstep config use %s` to switch.",
				name, before.Clusters[0].Name, prose.SafeShellArg(name, "NAME")), err
		}
		return fmt.Sprintf("Added cluster %s.", name), err
	})
}

func useClusterCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	return &cobra.Command{
		Use:        "use CLUSTER",
		SuggestFor: []string{"default", "use-cluster", "use-context"},
		Short:      "Set the default cluster",
		Long: `Set the default cluster in ~/.config/lockstep/client.yaml, or in the file specified by --config
or LOCKSTEP_CONFIG.`,
		Example:           "  lockstep config use orders",
		Args:              cli.ExactArgs("CLUSTER"),
		ValidArgsFunction: cli.CompleteFirstArgOnly(cli.CompleteClusterName(conn)),
		RunE: func(_ *cobra.Command, args []string) error {
			all, err := readConfiguredClusters(conn)
			if err != nil {
				return err
			}
			if _, err := all.SelectCluster(args[0]); err != nil {
				return fmt.Errorf("%w: %w", cli.ErrInvalidConfig, err)
			}
			return editConfigFile(conn, out, func(edit *clientconfig.FileEditor) (string, error) {
				edit.SetDefault(args[0])
				return fmt.Sprintf("The default cluster is now %s.", args[0]), nil
			})
		},
	}
}

// readConfiguredClusters reads the configuration files. A missing file is treated as empty.
func readConfiguredClusters(conn *cli.Connector) (*clientconfig.ClusterSet, error) {
	all, err := clientconfig.LoadClusters(conn.ConfigOptions)
	if errors.Is(err, fs.ErrNotExist) {
		return &clientconfig.ClusterSet{}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", cli.ErrInvalidConfig, err)
	}
	return all, nil
}

// editConfigFile applies change to the configuration file, and prints the summary that it returns.
func editConfigFile(conn *cli.Connector, out cli.Output, change func(*clientconfig.FileEditor) (summary string, err error)) error {
	name := cmp.Or(conn.ConfigOptions.ConfigFile, os.Getenv(clientconfig.EnvConfig), clientconfig.UserFile())
	if name == "" {
		return cli.Usagef("lockstep config: this user has no home directory: specify the file with --config")
	}
	edit, err := clientconfig.OpenForEdit(name)
	if err != nil {
		return fmt.Errorf("%w: %w", cli.ErrInvalidConfig, err)
	}
	summary, err := change(edit)
	if err != nil {
		return err
	}
	if err := edit.Save(); err != nil {
		return fmt.Errorf("%w: %w", cli.ErrInvalidConfig, err)
	}
	return render.Fprintf(out.Stdout, "%s\nWrote %s.\n", summary, name)
}
