package inspectcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/gateway/uiproxy"
	"lockstep/internal/clientconfig"
	"lockstep/transport/certreload"
	"lockstep/transport/certs"
	"lockstep/transport/clocks/system"
)

func uiCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ui",
		Short: "Start the web UI",
		Long: `Serve the web UI on localhost and print a single-use login URL. The UI connects with your client
certificate and has the same permissions as you do. Press Ctrl-C to stop it.`,
		Example: `  lockstep ui
  lockstep ui --cluster prod
  ssh -t -L 7409:127.0.0.1:7409 bastion lockstep ui --port 7409`,
		Args: cli.ExactArgs(),
	}
	// Use a random port by default. If the port were predictable, another local user could bind it first
	// and install a service worker that steals the next login ticket.
	port := cmd.Flags().Uint16("port", 0,
		"local `port` to listen on; use a fixed port only if you trust all users of this machine (default: random)")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return serveUI(cmd.Context(), conn, out, *port) }
	return cmd
}

func serveUI(ctx context.Context, conn *cli.Connector, out cli.Output, port uint16) error {
	c, err := conn.Open(ctx) // verifies the certificates and cluster name, and discovers the members
	if err != nil {
		return err
	}
	defer c.Close()
	listener, err := uiproxy.Listen(port)
	if err != nil {
		return cli.Usagef("lockstep ui: %v: choose another port with --port", err)
	}
	found := conn.ResolveConfig()
	credentials, err := newCertificateReloader(found)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	proxy := uiproxy.NewProxy(uiproxy.ClusterConfig{
		Addresses: func() []string { return uiProxyAddresses(c, found) },
		Credentials: func() (*certs.Credentials, error) {
			credentials.ReloadIfChanged()
			return credentials.Current(), nil
		},
	})
	intro := "open this URL in a browser (press Ctrl-C to stop the web UI)"
	server := uiproxy.Serve(listener, uiproxy.NewTicketAuth(proxy, func(ticket string) {
		out.Notef("%s", intro)
		_, _ = fmt.Fprintf(out.Stdout, "http://%s/#/?ticket=%s\n", listener.Addr(), ticket)
		intro = "a browser has logged in; if this was not you, press Ctrl-C. To log in again, use:"
	}))
	<-ctx.Done()
	return server.Close()
}

// uiProxyAddresses returns the configured endpoints, plus the other members' addresses unless
// OnlyEndpoints is set.
func uiProxyAddresses(c *client.Client, found *clientconfig.ResolvedConfig) []string {
	addresses := slices.Clone(found.Endpoints)
	for _, m := range c.Home().Members() {
		if found.OnlyEndpoints.Value != "true" && !slices.Contains(addresses, m.Address) {
			addresses = append(addresses, m.Address)
		}
	}
	return addresses
}

// newCertificateReloader returns a reloader for the client certificate. It continues to use the old certificate
// while the files are being replaced.
func newCertificateReloader(found *clientconfig.ResolvedConfig) (*certreload.Reloader, error) {
	read := func() (certreload.CredentialFiles, error) {
		files, err := found.ReadCredentials()
		return certreload.CredentialFiles(files), err
	}
	load := func(files certreload.CredentialFiles) (*certs.Credentials, error) {
		own, err := certs.Load(files.CA, certs.KeyPair{Cert: files.Cert, Key: files.Key}, time.Now)
		if err != nil {
			return nil, err
		}
		own.ServerName = found.ServerName.Value
		return own, nil
	}
	first, err := read()
	if err != nil {
		return nil, err
	}
	return certreload.New(first, certreload.Deps{
		ReadFiles: read, LoadCredentials: load, Clock: system.Clocks().Mono, Logger: slog.New(slog.DiscardHandler),
	})
}
