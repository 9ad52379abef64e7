package conventions_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/raft/raft/internal/test/scenarios"
)

// Every cited scenario exists, and every scenario has a test or a script. The rig checks those whose ids begin with G.
func TestScenariosExistAndAreTested(t *testing.T) {
	rig := read(t, "internal/driver/rig_test.go") + read(t, "internal/driver/rig_checks_test.go")
	tested := testedScenarios(t)
	for id, name := range tested {
		assert.NotEmpty(t, scenarios.Rules[id], "%s cites %s, which internal/test/scenarios lacks", name, id)
	}
	for id := range scenarios.Rules {
		if strings.HasPrefix(id, "G") {
			assert.True(t, regexp.MustCompile(`\b`+id+`\b`).MatchString(rig), "the rig does not check scenario %s", id)
		} else {
			assert.NotEmpty(t, tested[id], "scenario %s has neither test nor script", id)
		}
	}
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
