package main

import (
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

func TestMain(m *testing.M) {
	testenv.Begin()
	m.Run()
}

const root = "../../.."

func read(t *testing.T, name string) string {
	content, err := os.ReadFile(filepath.Join(root, name))
	require.NoError(t, err)
	return string(content)
}

// Running the mutants takes minutes. This quick test checks only that each still applies to
// its file, and that its test and scenario exist.
func TestMutantsFit(t *testing.T) {
	mutants, err := readMutants(root)
	require.NoError(t, err)
	survivors, names, scenarios := 0, map[string]bool{}, read(t, "internal/test/scenarios.md")
	for _, m := range mutants {
		assert.False(t, names[m.name], "there are two of %s", m.name)
		names[m.name] = true
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			wrong, err := m.apply(read(t, m.file))
			require.NoError(t, err)
			_, err = parser.ParseFile(token.NewFileSet(), m.file, wrong, parser.SkipObjectResolution)
			assert.NoError(t, err)
			assert.True(t, isKnownScenario(scenarios, m.scenario), "internal/test/scenarios.md does not explain %s", m.scenario)
			assert.True(t, strings.HasSuffix(m.breaks, "."), "what breaks is no sentence")
		})
		if m.survives != "" {
			survivors++
		}
	}
	assert.GreaterOrEqual(t, len(mutants), 50)
	assert.LessOrEqual(t, 20*survivors, len(mutants), "more than one in twenty survives")
}

var thesisSection = regexp.MustCompile(`^thesis [0-9]+(\.[0-9]+)*$`)

// isKnownScenario reports whether a scenario is explained in scenarios.md, or is a section of the
// thesis.
func isKnownScenario(scenarios, scenario string) bool {
	return thesisSection.MatchString(scenario) || strings.Contains(scenarios, "\n| "+scenario+" | ")
}

const stubborn = `stubborn: A leader never gives up.
P5: TestLeader
raft.go: core.lead
- two
+ three`

func TestEntriesAreRead(t *testing.T) {
	m, err := parseMutant(stubborn)
	require.NoError(t, err)
	assert.Equal(t, mutant{
		name: "stubborn", breaks: "A leader never gives up.", scenario: "P5", test: "TestLeader",
		file: "raft.go", function: "core.lead", before: []string{"two"}, after: []string{"three"},
	}, m)
	m, err = parseMutant(strings.Replace(stubborn, "TestLeader", "survives, since nobody sees it", 1))
	require.NoError(t, err)
	assert.Equal(t, "nobody sees it", m.survives)
	assert.Empty(t, m.test)
}

func TestMalformedEntriesAreRefused(t *testing.T) {
	for old, wrong := range map[string]string{
		"P5: TestLeader\n": "",
		"stubborn: A":      "stubborn A",
		": TestLeader":     ": ",
		"- two\n":          "",
		"+ three":          "three",
	} {
		require.Contains(t, stubborn, old)
		_, err := parseMutant(strings.Replace(stubborn, old, wrong, 1))
		assert.Error(t, err, "%q in place of %q", wrong, old)
	}
}

// Indentation and the surrounding lines are ignored. The lines must occur exactly once in the
// function.
func TestMistakesAreMadeInTheirFunction(t *testing.T) {
	const file = "func two() {\n\ttwo\n}\n\nfunc (c *core) lead(x int) {\n\tone\n\tif x {\n\t\ttwo\n\t}\n}\n\nfunc (c *core) leads() {\n\ttwo\n}\n"
	m, err := parseMutant(stubborn)
	require.NoError(t, err)
	wrong, err := m.apply(file)
	require.NoError(t, err)
	assert.Equal(t, strings.Replace(file, "\t\ttwo", "three", 1), wrong)
	for _, changed := range []string{
		strings.Replace(file, "\tone", "\ttwo", 1), strings.Replace(file, "\t\ttwo", "\t\tfour", 1), strings.Replace(file, "lead(", "led(", 1),
	} {
		_, err := m.apply(changed)
		assert.Error(t, err, changed)
	}
}

func TestFirstFailureIsFound(t *testing.T) {
	for output, want := range map[string]string{
		"=== RUN   TestA\n--- PASS: TestA (0.00s)\n=== RUN   TestB\n--- FAIL: TestB (0.00s)\nFAIL\n":                                  "TestB",
		"=== RUN   TestA\n=== RUN   TestA/x\n--- FAIL: TestA (0.00s)\n    --- FAIL: TestA/x (0.00s)\n--- FAIL: TestB (0.00s)\nFAIL\n": "TestA/x",
		"=== RUN   TestA\nfatal error: all goroutines are asleep\nFAIL\tpackage\t0.1s\n=== RUN   TestB\n":                             "TestA",
	} {
		assert.Equal(t, want, firstFailure(output))
	}
}

func TestOutcomeIsComparedWithTheEntry(t *testing.T) {
	caught, survivor := mutant{test: "TestA"}, mutant{survives: "it is harmless"}
	assert.NoError(t, outcome{mutant: caught, by: "TestB"}.unexpected())
	assert.NoError(t, outcome{mutant: survivor}.unexpected())
	assert.Error(t, outcome{mutant: caught}.unexpected())
	assert.Error(t, outcome{mutant: survivor, by: "TestB"}.unexpected())
	assert.Error(t, outcome{mutant: caught, by: "TestB", problem: os.ErrNotExist}.unexpected())
}

func TestOnlyEscapesAreTolerated(t *testing.T) {
	escaped := outcome{test: "TestA"}
	assert.Error(t, judge([]outcome{escaped}, 0))
	assert.NoError(t, judge([]outcome{escaped}, 1))
	assert.Error(t, judge([]outcome{escaped, escaped}, 1))
	assert.Error(t, judge([]outcome{{mutant: unchanged, by: "TestA"}}, 1))
}

func TestSeedDecidesTheSample(t *testing.T) {
	var all []mutant
	for name := range strings.SplitSeq("abcdefghij", "") {
		all = append(all, mutant{name: name})
	}
	choose := func(o options) []mutant {
		chosen, err := o.choose(all)
		require.NoError(t, err)
		return chosen
	}
	first := choose(options{sample: 4, seed: 1})
	assert.Len(t, first, 4)
	assert.Equal(t, first, choose(options{sample: 4, seed: 1}))
	assert.NotEqual(t, first, choose(options{sample: 4, seed: 2}))
	assert.Equal(t, all, choose(options{}))
	assert.Equal(t, all[:2], choose(options{only: "a|b", sample: 4}))
	_, err := options{only: "z"}.choose(all)
	assert.ErrorContains(t, err, "no mutant matches")
}

func TestIsolateKeepsOnlyTheTestsThatAreNeeded(t *testing.T) {
	const source = `package p

func TestMain(m *testing.M) {}

func TestKnown(t *testing.T) { start("-test.run=^TestChild$") }

func TestChild(t *testing.T) {}

// TestOther is mentioned only in a comment.
func TestOther(t *testing.T) {}
`
	dir := t.TempDir()
	name := filepath.Join(dir, "p_test.go")
	require.NoError(t, os.WriteFile(name, []byte(source), 0o644))
	undo, err := isolate(dir, "TestKnown")
	require.NoError(t, err)
	content, err := os.ReadFile(name)
	require.NoError(t, err)
	assert.Equal(t, strings.Replace(source, "func TestOther(", "func _(", 1), string(content))
	undo()
	content, err = os.ReadFile(name)
	require.NoError(t, err)
	assert.Equal(t, source, string(content))
}
