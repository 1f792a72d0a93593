package lockcmd

import (
	"cmp"
	"os"
	"strings"

	"lockstep/api/lockpath"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/engine"
)

// jobLinkEnvVar is the environment variable that provides the default for --link.
const jobLinkEnvVar = "LOCKSTEP_LINK"

// ciJobTemplates describes the job URL and triggering user for each CI system. The first template
// whose variables are all set is used.
var ciJobTemplates = []string{
	"$CI_JOB_URL by $GITLAB_USER_LOGIN",
	"$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/actions/runs/$GITHUB_RUN_ID by $GITHUB_ACTOR", // also Gitea and Forgejo
	"$BUILDKITE_BUILD_URL",
	"$CIRCLE_BUILD_URL",
	"$TRAVIS_BUILD_WEB_URL",
	"$DRONE_BUILD_LINK",
	"$CI_PIPELINE_URL", // Woodpecker
	"$SYSTEM_COLLECTIONURI$SYSTEM_TEAMPROJECT/_build/results?buildId=$BUILD_BUILDID", // Azure
	"$BUILD_URL", // Jenkins
}

// describeCIJob describes the CI job that this process belongs to, or returns "".
func describeCIJob(getenv func(string) string) string {
	for _, p := range ciJobTemplates {
		allSet := true
		text := os.Expand(p, func(name string) string {
			value := getenv(name)
			allSet = allSet && value != ""
			return value
		})
		if allSet {
			return text
		}
	}
	return ""
}

// jobLink returns the URL to attach to the locks, or "". An invalid auto-detected URL is ignored,
// since the user did not ask for it.
func (f lockFlags) jobLink(getenv func(string) string) string {
	if given := cmp.Or(f.linkURL, getenv(jobLinkEnvVar)); given != "" {
		return given
	}
	url, _, _ := strings.Cut(describeCIJob(getenv), " by ")
	url = strings.ReplaceAll(url, " ", "%20") // Azure project names can contain spaces
	if lockpath.ValidateLink(url) != nil {
		return ""
	}
	return url
}

// sessionLabel returns the session label, which consists of the process label and the note.
func (f lockFlags) sessionLabel(command string) string {
	l := cli.ProcessLabel(command)
	if f.isSupersedable {
		l += " --latest"
	}
	note := strings.Join(strings.Fields(strings.ToValidUTF8(cmp.Or(f.note, describeCIJob(os.Getenv)), "?")), " ")
	if note == "" {
		return l
	}
	if limit := engine.MaxLabelBytes - len(l) - len(" ()"); len(note) > limit {
		note = strings.ToValidUTF8(note[:limit-len("...")], "") + "..."
	}
	return l + " (" + note + ")"
}
