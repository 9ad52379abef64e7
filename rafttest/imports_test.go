package rafttest

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProgramsLinkNoTestCode(t *testing.T) {
	t.Parallel()
	const module = "github.com/raft/raft"
	listed, err := exec.Command("go", "list", "-deps", module+"/examples/counter").Output()
	require.NoError(t, err)
	linked := strings.Fields(string(listed))
	require.Contains(t, linked, module)
	for _, name := range []string{"testing", module + "/rafttest", module + "/internal/sim"} {
		require.NotContains(t, linked, name)
	}
}
