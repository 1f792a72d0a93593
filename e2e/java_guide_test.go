//go:build unix

package e2e

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

const (
	javaGuidePath = "../docs/clients/java.md"
	// quickJITFlag saves CPU time in short-lived JVMs.
	quickJITFlag = "-XX:TieredStopAtLevel=1"
)

var (
	javaBlockPattern = regexp.MustCompile("(?s)```java\n(.*?)```")
	javaClassPattern = regexp.MustCompile(`(?m)^(?:public )?class (\w+)`)

	mavenDependencyPattern = regexp.MustCompile(`(?s)<dependency>.*?</dependency>`)
)

// Build a Spring Boot application from the code in docs/clients/java.md, and run it.
func TestJavaGuide(t *testing.T) {
	testenv.SkipIfShort(t, "builds a Spring Boot application")
	mvn, java := testenv.FindBinaryOrSkip(t, "mvn"), testenv.FindBinaryOrSkip(t, "java")
	dir := t.TempDir()
	writeSpringProject(t, dir)
	jar := filepath.Join(dir, "app/target/app-1.jar")

	isBuilt := t.Run("examples", func(t *testing.T) {
		data, _ := startDevCluster(t)
		path := filepath.Dir(harness.BinaryPath(t, "lockstep")) + ":" + os.Getenv("PATH")
		mustRunIn(t, dir, "env", "LOCKSTEP_DATA="+data, "PATH="+path, "JAVA_TOOL_OPTIONS="+quickJITFlag,
			mvn, "-B", "-q", "package", "-DfailIfNoTests=false") // the client is copied without tests
		require.FileExists(t, filepath.Join(dir, "app/target/surefire-reports/example.LostLockTest.txt"))
		require.FileExists(t, filepath.Join(dir, "app/target/surefire-reports/example.MailerTest.txt"))

		output := mustRunIn(t, dir, "env", "LOCKSTEP_DATA="+data, java, quickJITFlag, "-cp", extractClientClassPath(t, jar), "First.java")
		require.Regexp(t, `holding with token [1-9]`, output)
	})
	require.True(t, isBuilt)
	t.Run("faults", func(t *testing.T) { testSpringUnderFaults(t, java, jar) })
}

// writeSpringProject combines testdata/spring, the client's source and the guide's code blocks.
func writeSpringProject(t *testing.T, dir string) {
	t.Helper()
	read := func(path string) string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return string(text)
	}
	write := func(name, text string) {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/spring")))
	require.NoError(t, os.CopyFS(dir+"/client/src/main", os.DirFS("../client/java/src/main")))
	for _, name := range []string{"fence/mysql.sql", "fence/postgresql.sql"} {
		write(name, read("../client/"+name))
	}
	write("client/pom.xml", read("../client/java/pom.xml"))
	dependencies := strings.Join(mavenDependencyPattern.FindAllString(read(javaGuidePath), -1), "")
	// The guide names the first version with a security fix, which not every Maven repository has.
	require.Contains(t, dependencies, "7.13.0")
	dependencies = strings.Replace(dependencies, "7.13.0", "7.12.0", 1)
	write("app/pom.xml", strings.Replace(read(dir+"/app/pom.xml"), "<dependencies>", "<dependencies>"+dependencies, 1))

	// The only change to the guide's code: the nightly job starts every second, and has one run per minute.
	guide := strings.NewReplacer(`"0 0 2 * * *"`, `"* * * * * *"`, `"0 2 * * *"`, `"* * * * *"`).Replace(read(javaGuidePath))
	imports := read(dir + "/imports.txt")
	for i, block := range javaBlockPattern.FindAllStringSubmatch(guide, -1) {
		code := block[1]
		if !javaClassPattern.MatchString(code) {
			code = fmt.Sprintf("class Snippet%d { void run(LockstepClient client) throws InterruptedException {\n%s}}", i, code)
		}
		name := javaClassPattern.FindStringSubmatch(code)[1]
		switch {
		case strings.HasPrefix(code, "import "):
			write(name+".java", code)
		case strings.HasSuffix(name, "Test"):
			write("app/src/test/java/example/"+name+".java", imports+"import org.junit.jupiter.api.*;\n"+code)
		default:
			write("app/src/main/java/example/"+name+".java", imports+code)
		}
	}
}

// extractClientClassPath returns a class path with the client and its required dependencies, but no framework.
func extractClientClassPath(t *testing.T, applicationJar string) string {
	t.Helper()
	archive, err := zip.OpenReader(applicationJar)
	require.NoError(t, err)
	defer archive.Close()
	dir := t.TempDir()
	for _, library := range []string{"lockstep-client", "gson", "Java-WebSocket", "snakeyaml", "slf4j-api"} {
		names, err := fs.Glob(archive, "BOOT-INF/lib/"+library+"-[0-9]*.jar")
		require.NoError(t, err)
		require.Len(t, names, 1, library)
		content, err := fs.ReadFile(archive, names[0])
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, library+".jar"), content, 0o600))
	}
	return dir + "/*"
}
