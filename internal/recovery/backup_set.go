package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
)

// A set is a directory with a backup of each group, and a manifest that lists them. The manifest is written last, and replaces
// that of an earlier set at once. The files of each run have names of their own, so the earlier set stays whole until then.

// keptPrefix and a number name what a new backup has displaced and does not continue. In a set that is a directory for each
// earlier run, whose files are named after their groups, so that it can be restored as it is.
const keptPrefix = "kept-"

var (
	// setFile matches the names of the backups in a set: the group, the number of the run, and the suffix.
	setFile = regexp.MustCompile(`^group-(\d+)\.(\d{1,9})(\.backup(?:\.gz)?)$`)

	// ofRun matches the number of the run in such a name, or in that of a directory of kept backups.
	ofRun = regexp.MustCompile(`^(?:group-\d+\.|` + keptPrefix + `)(\d{1,9})(?:\.backup|$)`)
)

// SetWriter writes a set of backups, by the rule in backup_rule.go.
type SetWriter struct {
	Groups []proto.GroupID
	Take   func(context.Context, proto.GroupID, *Draft) error // is called for several groups at once

	// IsLeftOut reports whether a group of the earlier set is missing from Groups on purpose. Nil: none is. The backup of a missing
	// group always stays, unlisted.
	IsLeftOut func(proto.GroupID) bool

	Insists  bool // nothing is refused
	Workers  int  // how many groups are taken at once; 0: the default
	Progress Progress
}

// Write writes to a directory of the operating system.
func (w SetWriter) Write(ctx context.Context, dir string) (backups []GroupBackup, kept []string, err error) {
	if err := checkOutsideData(dir); err != nil {
		return nil, nil, setError(dir, err)
	}
	return w.WriteOn(ctx, vfs.OSForBackups(), dir)
}

func setError(dir string, err error) error { return backupError("write a set of backups to "+dir, err) }

// WriteOn makes dir the set of the groups. kept are the directories into which it has moved earlier backups.
func (w SetWriter) WriteOn(ctx context.Context, fs vfs.FS, dir string) (backups []GroupBackup, kept []string, err error) {
	defer func() { err = setError(dir, err) }()
	if len(w.Groups) == 0 {
		return nil, nil, proto.WithSentinel(errors.New("there is no group"), proto.ErrNoData)
	}
	if err := fs.MkdirAll(dir); err != nil {
		return nil, nil, err
	}
	lock, err := fs.Lock(dir)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = vfs.RemoveLock(lock) }() // the outcome does not depend on its file
	r := setRun{SetWriter: w, fs: fs, dir: dir}
	if err := r.begin(); err != nil {
		return nil, nil, err
	}
	manifest, unfinished := filepath.Join(dir, ManifestName), filepath.Join(dir, unfinishedManifestName)
	if err := r.prepare(ctx, unfinished); err != nil {
		r.abandon(unfinished)
		return nil, nil, err
	}
	if err := fs.Rename(unfinished, manifest); err != nil {
		return nil, nil, err // either manifest may last, so all files stay
	}
	if err := fs.SyncDir(dir); err != nil {
		return nil, nil, err // likewise
	}
	return r.backups, r.clearEarlier(), nil
}

// setRun is one run of a SetWriter, in a directory that it has locked.
type setRun struct {
	SetWriter
	fs  vfs.FS
	dir string

	found   []string                     // the names in the directory before the run
	earlier map[proto.GroupID]BackupInfo // what its manifest listed
	place   map[proto.GroupID]int        // of each group in Groups, backups and taken
	backups []GroupBackup
	taken   []taken
}

// begin reads the earlier set, refuses to drop its groups, and names the new files with a number that no earlier run has.
func (r *setRun) begin() (err error) {
	listed, err := readManifest(r.fs, r.dir)
	if err != nil && !errors.Is(err, iofs.ErrNotExist) { // it may be another program's
		return fmt.Errorf("%w: name another directory, or move that file away", err)
	}
	if r.found, err = r.fs.ListAll(r.dir); err != nil {
		return err
	}
	r.earlier, r.place = map[proto.GroupID]BackupInfo{}, map[proto.GroupID]int{}
	for i, group := range r.Groups {
		r.place[group] = i
	}
	names := slices.Clone(r.found)
	var lacking []proto.GroupID
	for _, b := range listed {
		r.earlier[b.Group], names = b.Info, append(names, filepath.Base(b.File))
		if _, isTaken := r.place[b.Group]; !isTaken && (r.IsLeftOut == nil || !r.IsLeftOut(b.Group)) {
			lacking = append(lacking, b.Group)
		}
	}
	if len(lacking) > 0 && !r.Insists {
		return refusef("the earlier set has groups that the new one would lack: %d in all, the first is group %d", len(lacking), lacking[0])
	}
	last := 0
	for _, name := range names {
		if match := ofRun.FindStringSubmatch(name); match != nil {
			number, _ := strconv.Atoi(match[1])
			last = max(last, number)
		}
	}
	for _, group := range r.Groups {
		r.backups = append(r.backups, GroupBackup{Group: group, File: filepath.Join(r.dir, fmt.Sprintf("group-%d.%d.backup", group, last+1))})
	}
	r.taken = make([]taken, len(r.Groups))
	return nil
}

// prepare makes the backups and a manifest durable.
func (r *setRun) prepare(ctx context.Context, manifest string) error {
	err := Each(ctx, len(r.Groups), cmp.Or(r.Workers, parallelFiles), r.Progress, func(ctx context.Context, i int) error {
		return groupError(r.Groups[i], r.takeOne(ctx, i))
	})
	if err == nil {
		err = vfs.WriteFile(r.fs, manifest, func(w io.Writer) error { return encodeManifest(w, r.backups) })
	}
	if err != nil {
		return err
	}
	return r.fs.SyncDir(r.dir)
}

func (r *setRun) takeOne(ctx context.Context, i int) error {
	b := &r.backups[i]
	file, err := r.fs.Create(b.File)
	if err != nil {
		return err
	}
	draft := Draft{file: file}
	if err = draft.fill(func(d *Draft) error { return r.Take(ctx, b.Group, d) }); err == nil {
		b.Info, err = b.read(r.fs, discardState)
	}
	if r.taken[i] = (taken{b.Info, draft.IsDoubted}); err != nil || r.Insists {
		return err
	}
	return r.taken[i].checkReplaces(r.earlier[b.Group])
}

// abandon removes the files of a run that has failed. The next run deals with any that remain.
func (r *setRun) abandon(manifest string) {
	_ = r.fs.Remove(manifest)
	for _, b := range r.backups {
		_ = r.fs.Remove(b.File)
	}
}

// clearEarlier removes the files that the new backups continue, and moves the others of their groups aside. It judges each by its
// own beginning, because a manifest may be lost, and an interrupted run leaves none. The next run repeats what fails.
func (r *setRun) clearEarlier() (kept []string) {
	for _, name := range r.found {
		match := setFile.FindStringSubmatch(name)
		if match == nil {
			continue
		}
		group, err := strconv.ParseUint(match[1], 10, 64)
		i, isTaken := r.place[proto.GroupID(group)]
		if err != nil || !isTaken {
			continue
		}
		file, aside := filepath.Join(r.dir, name), filepath.Join(r.dir, keptPrefix+match[2])
		if info, start, err := readBeginning(r.fs, file); isEmpty(start, err) || r.taken[i].continues(info) {
			_ = r.fs.Remove(file)
			continue
		}
		if !slices.Contains(kept, aside) && r.fs.MkdirAll(aside) == nil {
			kept = append(kept, aside)
		}
		_ = r.fs.Rename(file, filepath.Join(aside, "group-"+match[1]+match[3]))
	}
	for _, aside := range kept {
		_ = r.fs.SyncDir(aside) // a crash leaves each file in one place or the other
	}
	return kept
}

func groupError(group proto.GroupID, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("group %d: %w", group, err)
}
