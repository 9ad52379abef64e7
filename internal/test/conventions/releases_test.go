package conventions_test

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// release is a section of the changelog.
type release struct {
	version string
	commit  string // only if the release has no tag
}

// revision returns the name under which git and the go command find a release.
func (r release) revision() string { return cmp.Or(r.commit, "v"+r.version) }

// releases returns the newest release first.
func releases(t *testing.T) (all []release) {
	heading := regexp.MustCompile(`\n## \[(\d[^\]]*)\].*(?:\n\nCommit ([0-9a-f]+)\.)?`)
	for _, match := range heading.FindAllStringSubmatch(read(t, "CHANGELOG.md"), -1) {
		all = append(all, release{match[1], match[2]})
	}
	require.NotEmpty(t, all)
	return all
}

func revisions(t *testing.T) (names []string) {
	for _, r := range releases(t) {
		names = append(names, r.revision())
	}
	return names
}

// Changes are listed under Unreleased until they are released.
func TestChangelogHasUnreleased(t *testing.T) {
	assert.True(t, strings.Contains(read(t, "CHANGELOG.md"), "\n## [Unreleased]\n"), "CHANGELOG.md has no section for what is unreleased")
}

// oldestServed is the first release whose programs and peers are served. Of earlier ones only the stored data is.
const oldestServed = "0.4.0"

func TestEachReleaseIsCheckedAndHasUpgradeNotes(t *testing.T) {
	listed := regexp.MustCompile(`\nRELEASES = (.*)`).FindStringSubmatch(read(t, "Makefile"))
	require.NotNil(t, listed)
	served := slices.IndexFunc(releases(t), func(r release) bool { return r.version == oldestServed }) + 1
	assert.Equal(t, revisions(t)[:served], strings.Fields(listed[1]), "RELEASES in the Makefile differs from the changelog")
	for _, r := range releases(t)[:served] {
		assert.True(t, strings.Contains(read(t, "UPGRADING.md"), "\n## From version "+r.version+"\n"), "UPGRADING.md has no section for %s", r.version)
	}
}

// A replace line has no effect for the users of a module. They get the library that it requires. Nobody imports an
// example, which runs in a clone. A module that is not released yet requires a later commit, which .ci/release checks.
func TestPublicModulesRequireTheLatestRelease(t *testing.T) {
	latest := releases(t)[0]
	want := regexp.QuoteMeta(latest.revision())
	if latest.commit != "" {
		want = `v\S+\d{14}-` + want + `[0-9a-f]*`
	}
	modules := 0
	walk(t, ".", true, func(name string) {
		if path.Base(name) != "go.mod" || name == "go.mod" || strings.HasPrefix(name, "internal/") || strings.HasPrefix(name, "examples/") {
			return
		}
		modules++
		required := regexp.MustCompile(modulePath + ` (v\S+)`).FindStringSubmatch(read(t, name))
		require.NotNil(t, required, name)
		if _, released, _ := strings.Cut(read(t, "CHANGELOG.md"), "\n## ["+latest.version+"]"); strings.Contains(released, "`"+path.Dir(name)+"`") {
			assert.Regexp(t, "^"+want+"$", required[1], "%s must require version %s", name, latest.version)
		} else {
			assert.Regexp(t, `^v\S+\d{14}-[0-9a-f]{12}$`, required[1], "%s must require a commit", name)
		}
	})
	require.Positive(t, modules)
}

func TestPagesFetchOnlyWhatExists(t *testing.T) {
	fetch, existing := regexp.MustCompile(modulePath+`[\w/]*@([\w.-]*\w)`), append(revisions(t), "latest")
	for _, name := range pages(t) {
		for _, match := range fetch.FindAllStringSubmatch(read(t, name), -1) {
			assert.Contains(t, existing, match[1], "%s names %s", name, match[0])
		}
	}
}
