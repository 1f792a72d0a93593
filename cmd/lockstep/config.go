package main

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/locate"
	"lockstep/internal/render"
	"lockstep/internal/suggest"
	"lockstep/transport/certs"
)

// errConfig is returned if the configuration, or a file that it names, cannot be used.
var errConfig = errors.New("the configuration cannot be used")

func (a *app) configCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "config",
		SuggestFor: []string{"configuration", "context", "settings"},
		Short:      "Show which cluster is used and why, or write the configuration file",
		Long: `Shows which cluster, endpoints and certificates other commands use, where each value comes from,
and the clusters in the configuration files. It needs no running cluster. It fails if other
commands could not connect because of the configuration.

The files are /etc/lockstep/client.yaml, for all users, and ~/.config/lockstep/client.yaml. A
cluster in the user's file replaces the one with the same name in the other. --config or
LOCKSTEP_CONFIG names one file that is read instead of both.`,
		Example: `  lockstep config
  lockstep config --cluster orders -o json
  lockstep config add orders --endpoints 10.0.0.1:7411 --ca ca.pem --cert client.pem --key client-key.pem
  lockstep config use orders`,
		Args: suggest.NoSubcommand,
	}
	format := render.OutputFlag(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		config, problem := a.configuration(time.Now())
		if problem != nil {
			config.Problem = plain(problem)
		}
		return errors.Join(render.WriteConfig(a.stdout, *format, config), problem)
	}
	cmd.AddCommand(a.addClusterCommand(), a.useClusterCommand())
	return cmd
}

// request returns the choices of the global flags.
func (a *app) request() locate.Request {
	return locate.Request{
		Endpoints: a.endpoints, CA: a.ca, Cert: a.cert, Key: a.key, DataDir: a.data, Cluster: a.cluster, ConfigFile: a.config,
		Transport: a.transport,
	}
}

// configuration returns what other commands use, and the first reason why they cannot connect.
func (a *app) configuration(now time.Time) (render.Config, error) {
	config := render.Config{Clusters: []render.ConfiguredCluster{}}
	if all, err := locate.Clusters(a.request()); err == nil { // otherwise Find has the error, if it needs the files
		for _, c := range all.All {
			certificate, _ := inspect(
				&locate.Found{CA: locate.Value{Value: c.CA}, Cert: locate.Value{Value: c.Cert}, Key: locate.Value{Value: c.Key}}, now)
			config.Clusters = append(config.Clusters, render.ConfiguredCluster{
				Name: c.Name, Default: c.Name == all.Default || len(all.All) == 1,
				Endpoints: c.Endpoints, Certificate: certificate, From: c.At.String(),
			})
		}
	}
	found, err := locate.Find(a.request())
	if err != nil {
		return config, fmt.Errorf("%w: %w", errConfig, err)
	}
	certificate, err := inspect(found, now)
	flag := func(v locate.Value, name string) locate.Value {
		if v.From == locate.Option && v.Value != "" {
			v.From = name
		}
		return v
	}
	endpoints := flag(locate.Value{Value: found.Endpoints[0], From: found.EndpointsFrom}, "--endpoints")
	config.Used = &render.Connection{
		Cluster: flag(found.Cluster, "--cluster"), Endpoints: render.Endpoints{Value: found.Endpoints, From: endpoints.From},
		CA: flag(found.CA, "--ca"), Cert: flag(found.Cert, "--cert"), Key: flag(found.Key, "--key"), Certificate: certificate,
		Transport: flag(found.Transport, "--transport"),
	}
	return config, err
}

// inspect reads the certificates. If they cannot be used, it returns the reason both as an error and
// in the certificate.
func inspect(found *locate.Found, now time.Time) (render.Certificate, error) {
	pem, err := found.Read()
	if err != nil {
		err = fmt.Errorf("%w: %w", errConfig, err)
		return render.Certificate{Problem: plain(err)}, err
	}
	credentials, err := certs.Load(pem.CA, certs.Pair{
		Cert: pem.Cert, Key: pem.Key, File: found.Cert.Value, KeyFile: found.Key.Value, CAFile: found.CA.Value,
	}, func() time.Time { return now })
	switch {
	case err != nil:
		err = fmt.Errorf("%w: %w", errConfig, err)
	case credentials.Node != "":
		err = fmt.Errorf("%s is the certificate of node %s: %w", found.Cert.Value, credentials.Node, certs.ErrKind)
	default:
		err = credentials.Check()
	}
	if err != nil {
		return render.Certificate{Problem: plain(err)}, err
	}
	until := credentials.NotAfter.UTC()
	what := fmt.Sprintf("your certificate %s (%s)", found.Cert.Value, credentials.Principal)
	return render.Certificate{
		Principal: credentials.Principal, ValidUntil: &until, Warning: strings.Join(render.Expiry(what, until, now), ""),
	}, nil
}

// located returns where commands find the cluster, or nothing. A command that has connected says nothing about errors here.
func (a *app) located() *locate.Found {
	found, _ := locate.Find(a.request())
	return cmp.Or(found, new(locate.Found))
}

// remind says when the certificate expires within a week. Nobody looks at the status of a machine with jobs, but cron mails what
// they print.
func (a *app) remind(now time.Time) {
	certificate, _ := inspect(a.located(), now)
	if until := certificate.ValidUntil; until != nil && until.Sub(now) < 7*24*time.Hour {
		say(a.stderr, "%s: renew it with lockstepd certs renew, or no job on this machine gets a lock", certificate.Warning)
	}
}
