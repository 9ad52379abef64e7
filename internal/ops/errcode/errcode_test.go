package errcode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// submatches returns the first group of each match of a pattern in a file.
func submatches(t *testing.T, name, pattern string) (found []string) {
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
		found = append(found, string(match[1]))
	}
	return found
}

func TestConstantsTableAndManualAgree(t *testing.T) {
	var codes, rows []string
	for _, r := range table {
		codes, rows = append(codes, string(r.code)), append(rows, fmt.Sprintf("`%s` | %d", r.code, r.status))
	}
	assert.ElementsMatch(t, codes, submatches(t, "errcode.go", `Code = "(\w+)"`))
	assert.ElementsMatch(t, rows, submatches(t, "../../../docs/reference/admin.md", "(?m)^\\| (`\\w+` \\| \\d+) \\|"))
}

func received(t *testing.T, sent error) error {
	data, err := json.Marshal(BodyOf(sent))
	require.NoError(t, err)
	var body Body
	require.NoError(t, json.Unmarshal(data, &body))
	return body.Err()
}

func TestEachCodeArrivesWithItsSentinel(t *testing.T) {
	for _, r := range table {
		err := received(t, fmt.Errorf("at a: %w", r.code.Errorf("words")))
		assert.EqualError(t, err, "at a: words")
		assert.ErrorIs(t, err, r.code)
		assert.Equal(t, r.code, Of(err))
		assert.True(t, r.sentinel == nil || errors.Is(err, r.sentinel), r.code)
		assert.False(t, r.status == 504 && errors.Is(err, proto.ErrNotAccepted), r.code)
	}
	assert.NoError(t, received(t, nil))
	assert.Equal(t, Internal, Of(Body{Words: "from version 0.4.0"}.Err()))
	assert.Equal(t, 500, Code("of_a_later_version").Status())
}

func TestErrorsOfTheLibraryKeepTheirCodesWhenForwarded(t *testing.T) {
	invalid := fmt.Errorf("%w: why", proto.ErrInvalidChange)
	for _, c := range []struct {
		want Code
		err  error
	}{
		{OutcomeUnknown, &proto.OutcomeUnknownError{Cause: proto.ErrCannotFollow}},
		{OutcomeUnknown, &proto.OutcomeUnknownError{Cause: Foreign.Errorf("why")}},
		{OutcomeUnknown, &proto.OutcomeUnknownError{Cause: &proto.NeedsForceError{Reason: invalid}}},
		{NotLeader, &proto.NotLeaderError{Leader: "a"}},
		{NoLeader, &proto.NotLeaderError{}},
		{MembersChanged, &proto.ConfigurationMismatchError{Have: 7}},
		{InvalidChange, invalid},
		{NeedsForce, &proto.NeedsForceError{Reason: invalid}},
		{Witness, proto.WithSentinel(invalid, proto.ErrWitnessRule)},
		{Witness, proto.ErrWitness},
		{ChangeInProgress, proto.ErrChangeInProgress},
		{NotAccepted, proto.NotAcceptedError(context.Canceled)},
		{NotAccepted, proto.NotAcceptedError(proto.ErrOtherDisk)},
		{Internal, errors.New("why")},
	} {
		data, err := proto.NewForwardResponse(proto.Result{}, c.err).MarshalBinary()
		require.NoError(t, err)
		var response proto.ForwardResponse
		require.NoError(t, response.UnmarshalBinary(data))
		_, forwarded := proto.ForwardedOutcome(&response, "a")
		assert.Equal(t, c.want, Of(c.err), c.err)
		assert.Equal(t, c.want, Of(forwarded), c.err)
	}
}
