package timeline

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/internal/testenv"
)

// renderInBrowser opens a page in Chromium without network access, and returns the document after its
// script has run. The test fails if the page writes to the browser's console.
func renderInBrowser(t *testing.T, page string) string {
	t.Helper()
	browser := testenv.FindBinaryOrSkip(t, "chromium")
	dir := t.TempDir()
	file := filepath.Join(dir, "page.html")
	require.NoError(t, os.WriteFile(file, []byte(page), 0o600))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	arguments := []string{
		"--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--user-data-dir=" + filepath.Join(dir, "profile"), "--enable-logging=stderr", "--window-size=1600,1000",
		"--virtual-time-budget=2000", "--dump-dom", "file://" + file,
	}
	if os.Geteuid() == 0 { // Chromium has no sandbox for root
		arguments = append([]string{"--no-sandbox"}, arguments...)
	}
	cmd := exec.CommandContext(ctx, browser, arguments...)
	var logged bytes.Buffer
	cmd.Stderr = &logged
	document, err := cmd.Output()
	require.NoError(t, err, logged.String())
	require.NotContains(t, logged.String(), "CONSOLE", "the page logged to the console")
	return string(document)
}

// The page scripts can only be tested in a real browser.
func TestPagesRenderInBrowser(t *testing.T) {
	testenv.SkipIfShort(t, "starts a browser")
	d := renderPage(t, partitionResult(t))
	document := renderInBrowser(t, d.source)
	require.Contains(t, document, fmt.Sprintf(`data-drawn="%d"`, len(d.elementsByTag("i"))), "the script did not come to its end")
	require.Regexp(t, `<time style="--f: \d+;">\d+ s</time>`, document)

	require.Contains(t, renderInBrowser(t, renderPage(t, doubleGrantResult(t, "c2/w2")).porcupinePages()[0]), "c2/w2 acquires token 2")
}
