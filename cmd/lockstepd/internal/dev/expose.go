//go:build unix

package dev

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/internal/localcluster"
	"lockstep/transport/certs/pki"
)

// clientFileNames lists the files in the client directory that a client needs in order to connect.
var clientFileNames = []string{"endpoints", pki.CAFile, pki.ClientCertFile, pki.ClientKeyFile}

// exposeOnAllInterfaces makes the cluster usable from other containers and machines. It passes flags instead of
// editing the configuration files, so a node that is started by hand still listens on loopback.
func (sup *supervisor) exposeOnAllInterfaces() error {
	sup.printf("WARNING: --insecure-host is set, so the cluster is listening on all interfaces. Anyone who can\n" +
		"connect to its HTTP or Redis ports or read its data directory can get full operator access.\n" +
		"Use it only on a private network, and never in production.\n")
	for i, m := range sup.allMembers() {
		node := sup.processes[i]
		node.args = append(node.args, "--listen="+localcluster.WithHost(m.Address, "0.0.0.0"), "--redis-from=0.0.0.0/0,::/0")
		if sup.httpURL != "" {
			// Allow the web UI's origin explicitly. Nodes normally recognize its requests by the
			// Sec-Fetch-Site header, but browsers only send that header to localhost or over HTTPS.
			node.args = append(node.args, "--http-origins="+sup.httpURL)
		}
	}
	// Containers that share the data volume usually run as a different user.
	modes := map[string]os.FileMode{sup.dirLayout.RootDir: 0o011, sup.dirLayout.ClientDir(): 0o055}
	for _, name := range clientFileNames {
		modes[filepath.Join(sup.dirLayout.ClientDir(), name)] = 0o044
	}
	for path, bits := range modes {
		if err := addPermissionBits(path, bits); err != nil {
			return fmt.Errorf("failed to make the client credentials readable by other users: %w", err)
		}
	}
	return nil
}

// addPermissionBits adds permission bits to a file. It skips the chmod if they are already set, because a
// mounted volume may be owned by another user.
func addPermissionBits(path string, bits os.FileMode) error {
	info, err := os.Stat(path)
	if err != nil || info.Mode()&bits == bits {
		return err
	}
	return os.Chmod(path, info.Mode()|bits)
}

func listenOnAllInterfaces(port uint16) (net.Listener, error) {
	return net.Listen("tcp", fmt.Sprintf(":%d", port))
}

// withClientFileServer serves clientFileNames under /client/, for CI jobs that cannot share a volume with the
// cluster. Callers of api already act as the operator, so the key grants no additional permissions.
func withClientFileServer(layout localcluster.DirLayout, api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, ok := strings.CutPrefix(r.URL.Path, "/client/")
		if !ok || r.Method != http.MethodGet || !slices.Contains(clientFileNames, name) {
			api.ServeHTTP(w, r)
			return
		}
		http.ServeFile(w, r, filepath.Join(layout.ClientDir(), name))
	})
}

// advertisedAddress replaces a wildcard IP in a listen address with the advertised host.
func (sup *supervisor) advertisedAddress(listen string) string {
	if address, err := netip.ParseAddrPort(listen); err == nil && address.Addr().IsUnspecified() {
		return localcluster.WithHost(listen, sup.firstTopology.AdvertiseHost)
	}
	return listen
}

// formatRemoteClientHint returns the banner section for remote clients, or "" if they cannot download credentials.
func (sup *supervisor) formatRemoteClientHint() string {
	if sup.firstTopology.AdvertiseHost == "" || sup.httpURL == "" {
		return ""
	}
	return fmt.Sprintf("\nTo connect from another container, first download the client credentials:\n"+
		"  curl -fsS --create-dirs -o 'data/client/#1' '%s/client/{%s}'\n", sup.httpURL, strings.Join(clientFileNames, ","))
}
