//go:build unix

package conformance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

const (
	byteOrderMark = "\ufeff"
	// pkcs12Text is what `openssl pkcs12` prints before a block. It writes names in Latin-1.
	pkcs12Text = "Bag Attributes\n    friendlyName: Z\xfcrich\n    localKeyID: 01 00 00 00 \nsubject=CN = x\nissuer=CN = x\n"
	// x509Text is the start of what `openssl x509 -text` prints before a block.
	x509Text = "Certificate:\n    Data:\n        Version: 3 (0x2)\n    Signature Value:\n        30:45:02:20\n"
)

// pemFiles holds a client's credentials, and a CA of another cluster. Each is one block with no comment.
type pemFiles struct {
	dir, ca, cert, key, otherCA string
	driver                      *Driver
}

func newPEMFiles(s *scenario) pemFiles {
	s.Helper()
	other, dir := s.TempDir(), s.TempDir()
	harness.WriteClusterFiles(s.T, other, 1)
	readBlock := func(dataDir, name string) string {
		data, err := os.ReadFile(filepath.Join(dataDir, "client", name))
		require.NoError(s, err)
		return string(data[strings.Index(string(data), "-----BEGIN"):])
	}
	own := s.cluster.DataDir
	return pemFiles{
		dir: dir, otherCA: readBlock(other, "ca.pem"),
		ca: readBlock(own, "ca.pem"), cert: readBlock(own, "client.pem"), key: readBlock(own, "client-key.pem"),
		driver: s.startDriver("LOCKSTEP_CA="+dir+"/ca.pem", "LOCKSTEP_CERT="+dir+"/cert.pem", "LOCKSTEP_KEY="+dir+"/key.pem"),
	}
}

func (p pemFiles) write(t *testing.T, ca, cert, key string) {
	t.Helper()
	for name, text := range map[string]string{"ca.pem": ca, "cert.pem": cert, "key.pem": key} {
		require.NoError(t, os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o600))
	}
}

// connect returns the first error of a new client, or "ok". Some clients read the files on first use.
func (p pemFiles) connect(t *testing.T) string {
	t.Helper()
	open := p.driver.WithoutClient(t).StartCall("open ttl=600")
	if event := open.NextEvent(); !strings.HasPrefix(event, "ok") {
		return event
	}
	c := Client{Driver: p.driver, t: t, id: open.id}
	defer c.MustCall("close")
	return c.StartCall("get /pem").NextEvent()
}

func TestPEMFilesAreReadAsToolsWriteThem(t *testing.T) {
	runScenario(t, func(s *scenario) {
		p := newPEMFiles(s)
		for name, edit := range map[string]func(string) string{
			"byte order mark":  func(block string) string { return byteOrderMark + block + "\n" },
			"CRLF":             strings.NewReplacer("\n", "\r\n").Replace,
			"trailing spaces":  strings.NewReplacer("\n", " \n").Replace,
			"openssl pkcs12":   func(block string) string { return pkcs12Text + block },
			"openssl x509":     func(block string) string { return x509Text + block },
			"openssl s_client": func(block string) string { return "---\nCertificate chain\n 0 s:CN = x\n" + block + "---\n" },
			"commented out":    func(block string) string { return "# " + strings.ReplaceAll(p.otherCA, "\n", "\n# ") + "\n" + block },
		} {
			s.Run(name, func(t *testing.T) {
				// The cluster's CA is last, so a client that stops early cannot connect.
				p.write(t, edit(p.otherCA)+edit(p.ca), edit(p.cert), edit(p.key))
				require.Regexp(t, "^ok", p.connect(t))
			})
		}
		s.Run("key and certificate in one file", func(t *testing.T) {
			both := strings.TrimSpace(pkcs12Text + p.key + pkcs12Text + p.cert)
			p.write(t, strings.TrimSpace(p.ca), both, both)
			require.Regexp(t, "^ok", p.connect(t))
		})
	})
}

func TestDamagedPEMBlocksAreRejected(t *testing.T) {
	runScenario(t, func(s *scenario) {
		p := newPEMFiles(s)
		lines := strings.SplitAfter(p.otherCA, "\n")
		for name, damaged := range map[string]string{
			"truncated":           p.otherCA[:len(p.otherCA)/2],
			"truncated in marker": "---",
			"no BEGIN line":       strings.Join(lines[1:], ""),
			"no END line":         strings.Join(lines[:len(lines)-2], "") + p.ca,
			"no markers":          strings.Join(lines[1:len(lines)-2], ""),
			"line missing":        lines[0] + lines[1] + strings.Join(lines[3:], ""),
			"invalid character":   strings.Replace(p.otherCA, "\nMII", "\nMI!", 1),
			"indented":            "  " + strings.ReplaceAll(p.otherCA, "\n", "\n  "),
			"joined to the next":  strings.TrimSpace(p.otherCA) + p.ca,
			"unsupported type":    strings.ReplaceAll(p.otherCA, "CERTIFICATE", "TRUSTED CERTIFICATE"),
		} {
			s.Run(name, func(t *testing.T) {
				// The cluster's CA is first, so a client that skips the damaged block would connect.
				p.write(t, p.ca+damaged, p.cert, p.key)
				require.Regexp(t, `^error .*ca\.pem`, p.connect(t))
			})
		}
		s.Run("truncated intermediate", func(t *testing.T) {
			p.write(t, p.ca, p.cert+p.otherCA[:len(p.otherCA)/2], p.key)
			require.Regexp(t, `^error .*cert\.pem`, p.connect(t))
		})
		for _, name := range []string{"ca.pem", "cert.pem", "key.pem"} {
			s.Run("endless "+name, func(t *testing.T) {
				p.write(t, p.ca, p.cert, p.key)
				file := filepath.Join(p.dir, name)
				require.NoError(t, os.Remove(file))
				require.NoError(t, os.Symlink("/dev/zero", file))
				defer os.Remove(file)
				require.Regexp(t, `^error .*larger than 1 MiB`, p.connect(t))
			})
		}
	})
}
