package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/scenarios"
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
	names := map[string]bool{}
	for _, m := range mutants {
		assert.False(t, names[m.name], "there are two of %s", m.name)
		names[m.name] = true
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			wrong, err := embed(read(t, m.file), []mutant{m})
			require.NoError(t, err)
			_, err = parseFile(wrong)
			assert.NoError(t, err)
			assert.True(t, isKnownScenario(m.scenario), "internal/test/scenarios lacks %s", m.scenario)
			assert.True(t, strings.HasSuffix(m.breaks, "."), "what breaks is no sentence")
		})
	}
	assert.GreaterOrEqual(t, len(mutants), 50)
}

var thesisSection = regexp.MustCompile(`^thesis [0-9]+(\.[0-9]+)*$`)

// isKnownScenario reports whether a scenario has a rule, or is a section of the thesis.
func isKnownScenario(scenario string) bool {
	return thesisSection.MatchString(scenario) || scenarios.Rules[scenario] != ""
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

// Indentation and the surrounding lines are ignored. The lines must occur exactly once in the function.
func TestMistakeIsMadeInItsFunctionOnlyIfTurnedOn(t *testing.T) {
	const file = `package main

type core struct{}

func two() { print(2) }
func three() { print(3) }

func (c *core) leads() {
	two()
}

func (c *core) lead(x bool) (done bool) {
	if x {
		two()
	}
	return x
}

func main() { new(core).leads(); print(new(core).lead(true)) }
`
	m := mutant{name: "stubborn", function: "core.lead", before: []string{"two()"}, after: []string{"three()"}}
	wrong, err := embed(file, []mutant{m})
	require.NoError(t, err)
	name := filepath.Join(t.TempDir(), "main.go")
	require.NoError(t, os.WriteFile(name, []byte(wrong), 0o600))
	for mistake, want := range map[string]string{"": "22true", "stubborn": "23true"} {
		t.Setenv(mutantVariable, mistake)
		output, err := exec.Command("go", "run", name).CombinedOutput()
		require.NoError(t, err, "%s", output)
		assert.Equal(t, want, string(output))
	}
	for old, changed := range map[string]string{"if x {": "two()\nif x {", "\t\ttwo()": "three()", "lead(x": "led(x"} {
		_, err := embed(strings.Replace(file, old, changed, 1), []mutant{m})
		assert.Error(t, err, changed)
	}
}

func TestMutantIsCaughtOnlyIfItsTestFailsBecauseOfIt(t *testing.T) {
	const failed = "--- FAIL: TestA"
	for _, test := range []struct{ name, small, full, control, wantErr string }{
		{name: "TestA", small: failed},
		{name: "TestA", full: "panic: a term is 0"},
		{name: "TestSimulation", full: failed + "\nseed 7: one log"},
		{name: "TestA", wantErr: "passes"},
		{name: "TestA", small: failed, control: failed, wantErr: "also fails without"},
		{name: "TestA", small: "panic: test timed out after 2m", wantErr: "without a verdict"},
		{name: "TestA", small: "signal: killed", wantErr: "without a verdict"},
		{name: "TestSimulation", full: failed + "\ntoo few of 500 runs", wantErr: "without a verdict"},
	} {
		_, err := judge(mutant{test: test.name}, func(withMistake, isFull bool) error {
			output := map[bool]string{false: test.small, true: test.full}[isFull]
			if !withMistake {
				output = test.control
			}
			if output == "" {
				return nil
			}
			return errors.New(output)
		})
		if test.wantErr == "" {
			assert.NoError(t, err, test)
		} else {
			assert.ErrorContains(t, err, test.wantErr, test)
		}
	}
}
