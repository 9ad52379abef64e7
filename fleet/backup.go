package fleet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/fleet/internal/catalog"
)

const (
	downloadBytes    = 1 << 20 // in one answer
	downloadTimeouts = 120     // for one answer, and between two
	sourceTimeouts   = 20      // for which a backup looks for a current replica of a shard
)

func (f operated) PlanBackup(ctx context.Context) (admin.FleetBackup, error) {
	state, _, err := f.readCatalog(ctx)
	if err != nil {
		return admin.FleetBackup{}, err
	}
	status := f.Status(ctx)
	if status.Planner == "" {
		return admin.FleetBackup{}, fmt.Errorf("%w: nothing shows that the catalog lists all data: %s", raft.ErrNotAccepted, status.Reason)
	}
	for _, wait := range status.Waits {
		if wait.Table == "" {
			return admin.FleetBackup{}, fmt.Errorf("%w: the backup would lack group %d: %s; back that up alone, and delete it", ErrInvalid, wait.Group, wait.Reason)
		}
	}
	plan := admin.FleetBackup{Version: state.Version, Groups: []raft.GroupID{catalogGroup}}
	for _, t := range state.Tables {
		for _, shard := range t.Shards {
			if t.Stage == catalog.Active {
				plan.Groups = append(plan.Groups, shard.Group)
			}
		}
	}
	slices.Sort(plan.Groups)
	return plan, nil
}

// BackupGroup checks the version only for the catalog, because a restore goes by the tables in that.
func (f operated) BackupGroup(ctx context.Context, version uint64, group raft.GroupID, w io.Writer) error {
	if group != catalogGroup {
		return f.downloadShard(ctx, group, w)
	}
	var backup bytes.Buffer
	before, _, err := f.readCatalog(ctx)
	if node, ok := f.host.Node(catalogGroup); err == nil && ok {
		_, err = node.Backup(ctx, &backup)
	}
	if after, _ := f.catalog.State(); err == nil && (before.Version != version || after.Version != version || backup.Len() == 0) {
		err = fmt.Errorf("%w: a table was created or dropped since the backup began: repeat it", raft.ErrChangeInProgress)
	}
	if err == nil {
		_, err = backup.WriteTo(w)
	}
	return err
}

// downloadShard takes the backup from the first replica that has every acknowledged write.
func (f *Fleet) downloadShard(ctx context.Context, group raft.GroupID, w io.Writer) error {
	state, _ := f.catalog.State()
	if _, isKnown := state.PlaceOf(group); !isKnown { // the plan may be from another host
		if _, _, err := f.readCatalog(ctx); err != nil {
			return err
		}
	}
	for end := time.Now().Add(f.timeouts(sourceTimeouts)); ; {
		state, _ = f.catalog.State()
		place, isKnown := state.PlaceOf(group)
		if !isKnown {
			return fmt.Errorf("%w: group %d is no shard of one", ErrNoTable, group)
		}
		var failures []error
		hosts := append([]raft.NodeID{f.firstHost(&shardCall{group: group, options: raft.ReadOptions{Level: raft.ReadLocal}})}, state.Tables[place.Table].Shards[place.Shard].Hosts...)
		for i, host := range hosts {
			if host == "" || slices.Contains(hosts[:i], host) {
				continue
			}
			hasBegun, err := f.download(ctx, host, group, w)
			if hasBegun {
				return err
			}
			failures = append(failures, fmt.Errorf("%s: %v", host, err))
		}
		if err := f.pause(ctx, f.timeouts(0.5), nil); err != nil || time.Now().After(end) {
			return notAccepted(fmt.Errorf("no replica of shard %d of table %q gives a current backup: %w", place.Shard, place.Table, errors.Join(append(failures, err)...)))
		}
	}
}

// downloadCall begins the backup of Group if it has no Number, and asks for its next piece.
type downloadCall struct {
	Group  raft.GroupID
	Number uint64
}

// downloadPiece has no Number if it is the last.
type downloadPiece struct {
	Number uint64
	Data   []byte
}

// download never repeats a call, so no piece is lost unnoticed.
func (f *Fleet) download(ctx context.Context, host raft.NodeID, group raft.GroupID, w io.Writer) (hasBegun bool, err error) {
	if err := f.ping(ctx, host); err != nil {
		return false, err
	}
	for call := (downloadCall{Group: group}); ; hasBegun = true {
		piece, err := ask[downloadPiece](ctx, f, host, downloadTimeouts, callDownload, call)
		if err != nil {
			return hasBegun, err
		}
		if _, err := w.Write(piece.Data); err != nil || piece.Number == 0 {
			return true, err
		}
		call.Number = piece.Number
	}
}

// downloads are the backups that this host is writing for others, by their numbers, while no call reads them.
type downloads struct{ waiting sync.Map }

// download is one of those.
type download struct {
	*io.PipeReader
	cancel context.CancelFunc
}

func (f *Fleet) serveDownload(ctx context.Context, call downloadCall) (piece downloadPiece, err error) {
	var d *download
	if call.Number == 0 {
		if d, err = f.beginDownload(ctx, call.Group); err != nil {
			return piece, err
		}
	} else if found, ok := f.downloads.waiting.LoadAndDelete(call.Number); ok {
		d = found.(*download)
	} else {
		return piece, errors.New("the backup was given up, because nobody read it")
	}
	defer context.AfterFunc(ctx, d.cancel)()
	if piece.Data, err = io.ReadAll(io.LimitReader(d, downloadBytes)); err != nil || len(piece.Data) < downloadBytes {
		d.cancel()
		return piece, err
	}
	number := rand.Uint64() | 1
	f.downloads.waiting.Store(number, d)
	time.AfterFunc(f.timeouts(downloadTimeouts), func() {
		if f.downloads.waiting.CompareAndDelete(number, d) {
			d.cancel()
		}
	})
	piece.Number = number
	return piece, nil
}

func (f *Fleet) beginDownload(ctx context.Context, group raft.GroupID) (*download, error) {
	node, ok := f.host.Node(group)
	if !ok {
		return nil, errors.New("it has no replica")
	}
	ctx, cancel := context.WithTimeout(ctx, f.timeouts(4))
	defer cancel()
	if _, err := node.Read(ctx, raft.ReadOptions{Level: raft.ReadConfirmed, Retry: true}); err != nil {
		return nil, err
	}
	if s := node.Status(); slices.Contains(s.Causes, raft.CauseDiverged) || s.Comparison != nil && s.Comparison.Split {
		return nil, errors.New("its state differs from that of other replicas")
	}
	r, w := io.Pipe()
	writing, end := context.WithCancel(f.ctx)
	context.AfterFunc(writing, func() { r.CloseWithError(writing.Err()) })
	f.work.Go(func() {
		_, err := node.Backup(writing, w)
		w.CloseWithError(err)
	})
	return &download{r, end}, nil
}
