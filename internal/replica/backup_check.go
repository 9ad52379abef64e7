package replica

import (
	"cmp"
	"fmt"
	"io"

	"github.com/raft/raft/internal/driver/restoring"
	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
)

// A state that the state machine cannot restore would stop every member. So the leader's state machine checks a backup
// before the cluster commits to it. Its own state stays as it is, and readers go on.

// NoChecker says why a state machine takes no backup, and what to do.
const NoChecker = "the state machine does not implement raft.BackupChecker: add the method " +
	"CheckBackup(context.Context, io.Reader) (raft.Index, error), and restore the state into a temporary instance there"

// LacksChecker reports whether each restore is refused for that reason. Any goroutine may call it.
func (r *Replica) LacksChecker() bool { return r.lacksChecker }

// check asks the state machine about the state of a backup.
func (m MachineFuncs) check(call *restoring.Call) restoring.BackupChecked {
	ctx, checked := call.Source.Context(), restoring.BackupChecked{Call: call}
	state, err := call.Source.Open()
	if err == nil {
		r := guard.NewReader(ctx, state)
		checked.Applied, err = guard.Get(theMachine, func() (proto.Index, error) { return m.CheckBackup(ctx, r) })
		_, _ = io.Copy(io.Discard, r) // the file may be damaged where the state machine has not looked
		err = cmp.Or(r.Err(), guard.Error(err))
	}
	if err != nil {
		return restoring.BackupChecked{Call: call, Err: fmt.Errorf("the state machine refuses the backup's state: %w", err)}
	}
	return checked
}
