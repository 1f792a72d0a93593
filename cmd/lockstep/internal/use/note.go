package use

import (
	"cmp"
	"os"
	"strings"

	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/engine"
)

// latestMark stands in the label of a request with --latest, behind its program.
const latestMark = " --latest"

// pipelines has, for each CI system, the address of the job that runs, and who has started it. The first one counts whose
// variables are all set.
var pipelines = []string{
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

// pipeline returns which job of a CI system this process belongs to, or "".
func pipeline(getenv func(string) string) string {
	for _, p := range pipelines {
		whole := true
		text := os.Expand(p, func(name string) string {
			value := getenv(name)
			whole = whole && value != ""
			return value
		})
		if whole {
			return text
		}
	}
	return ""
}

// label returns the label of the session that asks for the locks: that of this process, and the note.
func (f lockFlags) label(command string) string {
	l := cli.Label(command)
	if f.latest {
		l += latestMark
	}
	note := strings.Join(strings.Fields(strings.ToValidUTF8(cmp.Or(f.note, pipeline(os.Getenv)), "?")), " ")
	if note == "" {
		return l
	}
	if most := engine.MaxLabelBytes - len(l) - len(" ()"); len(note) > most {
		note = strings.ToValidUTF8(note[:most-len("...")], "") + "..."
	}
	return l + " (" + note + ")"
}

// isLatest reports whether a label is that of a request with --latest.
func isLatest(label string) bool {
	before, _, _ := strings.Cut(label, " (")
	return strings.HasSuffix(before, latestMark)
}
