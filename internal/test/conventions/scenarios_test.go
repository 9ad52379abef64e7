package conventions_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// Every scenario is either explained in internal/test/scenarios.md and has a test or a script,
// or is listed there as open, never both. The rig uses every check that the page explains.
func TestScenariosAreExplained(t *testing.T) {
	page, rig := read(t, "internal/test/scenarios.md"), read(t, "internal/driver/rig_test.go")+read(t, "internal/driver/rig_checks_test.go")
	explained := ids(t, page, `(?m)^\| ([A-Z]+[0-9]+) \| `)
	open := ids(t, page, `(?m)^- ([A-Z]+[0-9]+): `)
	used := testedScenarios(t)
	for id, name := range used {
		assert.Contains(t, explained, id, "internal/test/scenarios.md does not explain %s of %s", id, name)
		assert.NotContains(t, open, id, "internal/test/scenarios.md lists %s as open, which %s is about", id, name)
	}
	for id := range explained {
		if strings.HasPrefix(id, "G") {
			assert.Regexp(t, `\b`+id+`\b`, rig, "internal/test/scenarios.md explains %s, which the rig does not check", id)
		} else {
			assert.Contains(t, used, id, "internal/test/scenarios.md explains %s, which has neither test nor script", id)
		}
	}
	known := scenarios()
	for _, id := range known {
		assert.True(t, explained[id] || open[id], "internal/test/scenarios.md neither explains %s nor lists it as open", id)
	}
	for id := range open {
		assert.Contains(t, known, id, "internal/test/scenarios.md lists %s as open, and there is no such scenario", id)
	}
}

// scenarios returns the ids of all scenarios that need a test or a script. Gaps in the
// numbering are not missing tests.
func scenarios() []string {
	return strings.Fields(`
		E1 E3 E5 E7 E9 E10 E11 E13 E14 E15
		P1 P2 P3 P5 P6
		L1 L2 L3 L6 L7 L8 L10 L12 L13
		C1 C2 C3 C4 C6
		CS1 CS2 CS3 CS4
		S1 S2 S5 S7 S8 S11 S12 S15 S16 S17 S18
		D1 D2 D4 D5 D6 D9 D10 D11 D13 D15 D16 D17 D18
		W1 W3 W4 W6 W7 W8 W9
		A1 A2 A3 A5 A6 A7 A8 A11
		R1 R2 R3 R6 R7
		LS1 LS2 LS5
		M1 M2 M3 M4 M5 M6 M10 M11 M13 M14 M16
		T1 T3 T4 T5
		F1 F2 F4 F5 F6 F7
		N1 N2 N3 N4 N6 N8 N10
		H1 H2 H3 H4 H5 H6
		X1 X2 X3 X4 X5 X6
		Y1 Y2 Y3
		V1`)
}

// ids returns the ids that a pattern matches in a page, and fails on duplicates.
func ids(t *testing.T, page, pattern string) map[string]bool {
	found := map[string]bool{}
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(page, -1) {
		assert.False(t, found[match[1]], "internal/test/scenarios.md has %s twice", match[1])
		found[match[1]] = true
	}
	return found
}

// testedScenarios maps each id in the comment of a test, or in the name of a script, to one such test or script.
func testedScenarios(t *testing.T) map[string]string {
	tested := map[string]string{}
	test := regexp.MustCompile(`(?m)^// Scenario ([A-Z]{1,2}[0-9]+)\.\nfunc (Test\w+)\(`)
	script := regexp.MustCompile(`^internal/driver/testdata/scripts/([A-Z]{1,2}[0-9]+)_\w+\.txt$`)
	walk(t, ".", true, func(name string) {
		if strings.HasSuffix(name, "_test.go") {
			for _, match := range test.FindAllStringSubmatch(read(t, name), -1) {
				tested[match[1]] = match[2]
			}
		}
		if match := script.FindStringSubmatch(name); match != nil {
			tested[match[1]] = name
		}
	})
	return tested
}
