package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestJSONEscapesControlCharacters(t *testing.T) {
	var out strings.Builder
	tool := &tool{stdout: &out, output: "json"}
	require.NoError(t, tool.print("é\u009b\u202e\U000e0001"))
	assert.Equal(t, `"é\u009b\u202e\udb40\udc01"`+"\n", out.String())
}
