package lockcmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/engine"
)

func TestCIJobDetection(t *testing.T) {
	for _, c := range []struct {
		name, want string
		env        map[string]string
	}{
		{"none", "", nil},
		{"GitHub", "https://github.com/acme/shop/actions/runs/4711 by anna", map[string]string{
			"GITHUB_SERVER_URL": "https://github.com", "GITHUB_REPOSITORY": "acme/shop", "GITHUB_RUN_ID": "4711", "GITHUB_ACTOR": "anna",
		}},
		{"GitLab", "https://gitlab.example/jobs/7 by anna", map[string]string{
			"CI_JOB_URL": "https://gitlab.example/jobs/7", "GITLAB_USER_LOGIN": "anna",
		}},
		{"Azure", "https://dev.azure.com/acme/shop/_build/results?buildId=9", map[string]string{
			"SYSTEM_COLLECTIONURI": "https://dev.azure.com/acme/", "SYSTEM_TEAMPROJECT": "shop", "BUILD_BUILDID": "9",
		}},
		{"Jenkins", "https://ci.example/job/12/", map[string]string{"BUILD_URL": "https://ci.example/job/12/"}},
		{"only a part", "", map[string]string{"GITHUB_RUN_ID": "4711"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			assert.Equal(t, c.want, describeCIJob(func(name string) string { return c.env[name] }))
		})
	}
}

func TestLabelWithANote(t *testing.T) {
	l := lockFlags{note: "release 4.2,\n ask in #ops"}.sessionLabel("make")
	assert.Regexp(t, `^\S+@\S+\[\d+\] make \(release 4\.2, ask in #ops\)$`, l)
	long := lockFlags{note: strings.Repeat("ü", engine.MaxLabelBytes), isSupersedable: true}.sessionLabel(strings.Repeat("x", 200))
	assert.LessOrEqual(t, len(long), engine.MaxLabelBytes)
	assert.True(t, strings.HasSuffix(long, "ü...)"), long)
}

func TestJobLink(t *testing.T) {
	for want, env := range map[string]map[string]string{
		"https://gitlab/jobs/7": {"CI_JOB_URL": "https://gitlab/jobs/7", "GITLAB_USER_LOGIN": "anna"},
		"https://github/a/b/actions/runs/7": {
			"GITHUB_SERVER_URL": "https://github", "GITHUB_REPOSITORY": "a/b", "GITHUB_RUN_ID": "7", "GITHUB_ACTOR": "anna",
		},
		"http://jenkins/job/a%20b/7/": {"BUILD_URL": "http://jenkins/job/a b/7/"},
		"https://own":                 {"BUILD_URL": "http://jenkins/", jobLinkEnvVar: "https://own"},
		"":                            {"BUILD_URL": "http://me:secret@jenkins/"},
	} {
		getenv := func(name string) string { return env[name] }
		assert.Equal(t, want, lockFlags{}.jobLink(getenv))
		assert.Equal(t, "https://flag", lockFlags{linkURL: "https://flag"}.jobLink(getenv))
	}
	assert.ErrorContains(t, lockFlags{linkURL: "javascript:alert(1)"}.validate(), "--link")
}
