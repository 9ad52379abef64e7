package recovery

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"math"
	"path/filepath"
	"slices"
	"syscall"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/backup"
	"github.com/raft/raft/internal/store/vfs"
)

// Draft is the file of a backup that is being taken.
type Draft struct {
	// IsDoubted says that the state may be wrong, so that no earlier backup is removed for it.
	IsDoubted bool

	file vfs.File
	size int64
}

// writebackBytes is how much a draft grows before the disk is told to begin, so that the sync has little left to do.
const writebackBytes = 8 << 20

// Write appends to the file.
func (d *Draft) Write(p []byte) (int, error) {
	n, err := d.file.WriteAt(p, d.size)
	if d.size += int64(n); d.size%writebackBytes < int64(n) {
		vfs.StartWriting(d.file)
	}
	return n, err
}

// Reset empties the file, for another attempt.
func (d *Draft) Reset() error {
	d.size = 0
	return vfs.Empty(d.file)
}

// fill has take write the file, and then syncs and closes it.
func (d *Draft) fill(take func(*Draft) error) error {
	err := take(d)
	if err == nil {
		err = d.file.Sync()
	}
	return errors.Join(err, d.file.Close())
}

// FileWriter writes one backup to a file, by the rule in backup_rule.go.
type FileWriter struct {
	Take    func(*Draft) error // writes a whole backup, or fails
	Insists bool               // nothing is refused
}

// Write writes to a file of the operating system, which must not be a link.
func (w FileWriter) Write(name string) (kept string, err error) {
	if err := checkOutsideData(filepath.Dir(name)); err != nil {
		return "", err
	}
	return w.WriteOn(vfs.OSForBackups(), name)
}

// WriteOn gives the backup its name once it is complete. kept is the new name of the file that had it, if that was moved.
func (w FileWriter) WriteOn(fs vfs.FS, name string) (kept string, err error) {
	set, _ := readManifest(fs, filepath.Dir(name)) // without one that can be read, the file belongs to no set
	if slices.ContainsFunc(set, func(b GroupBackup) bool { return filepath.Base(b.File) == filepath.Base(name) }) {
		return "", proto.WithSentinel(fmt.Errorf("%s belongs to a set of backups, which a new file would break: name another file", name), iofs.ErrExist)
	}
	if _, _, err := w.examine(fs, name); err != nil { // before the work
		return "", err
	}
	file, unfinished, err := createNumbered(fs, name+".unfinished-")
	if err != nil {
		return "", err
	}
	draft := Draft{file: file}
	if err = draft.fill(w.Take); err == nil {
		kept, err = w.makeWay(fs, name, unfinished, draft.IsDoubted)
	}
	if err == nil {
		err = fs.Rename(unfinished, name)
	}
	if err != nil {
		_ = fs.Remove(unfinished) // the first error says more
		return kept, err
	}
	return kept, syncName(fs, name)
}

// syncName makes the name of a file durable, unless its directory cannot be read, or is on a system that syncs none.
func syncName(fs vfs.FS, name string) error {
	err := fs.SyncDir(filepath.Dir(name))
	if errors.Is(err, iofs.ErrPermission) || errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// examine describes the file that has a name. The description is zero if it cannot be read as a backup. hasContent is false if
// there is nothing to lose.
func (w FileWriter) examine(fs vfs.FS, name string) (earlier BackupInfo, hasContent bool, err error) {
	earlier, start, err := readBeginning(fs, name)
	switch {
	case errors.Is(err, iofs.ErrNotExist), isEmpty(start, err):
		return BackupInfo{}, false, nil
	case err == nil, w.Insists, backup.Begins(start) && errors.Is(err, backup.ErrDamaged):
		return earlier, true, nil
	default:
		return BackupInfo{}, true, refusef("%s exists, and cannot be read as a backup (%v)", name, err)
	}
}

// makeWay applies the rule to the file that has a name now.
func (w FileWriter) makeWay(fs vfs.FS, name, unfinished string, isDoubted bool) (kept string, err error) {
	info, _, err := readBeginning(fs, unfinished)
	if err != nil {
		return "", err
	}
	b := taken{info, isDoubted}
	earlier, hasContent, err := w.examine(fs, name)
	if err != nil || !hasContent || b.continues(earlier) {
		return "", err
	}
	if err := b.checkReplaces(earlier); err != nil && !w.Insists {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	holder, kept, err := createNumbered(fs, name+"."+keptPrefix)
	if err != nil {
		return "", err
	}
	if err := errors.Join(holder.Close(), fs.Rename(name, kept)); err != nil {
		return "", err
	}
	return kept, syncName(fs, kept)
}

// createNumbered creates a file whose name ends in the first number that is free.
func createNumbered(fs vfs.FS, prefix string) (file vfs.File, name string, err error) {
	for number := 1; ; number++ {
		name = fmt.Sprint(prefix, number)
		if file, err = fs.Create(name); !errors.Is(err, iofs.ErrExist) {
			return file, name, err
		}
	}
}

// readBeginning describes a backup without reading its state. It also returns the first bytes of the file.
func readBeginning(fs vfs.FS, name string) (info BackupInfo, start []byte, err error) {
	file, err := fs.Open(name)
	if err != nil {
		return BackupInfo{}, nil, err
	}
	defer file.Close() // it was only read
	if start, err = io.ReadAll(io.NewSectionReader(file, 0, 16)); err != nil {
		return BackupInfo{}, nil, err
	}
	_, m, err := OpenBackup(readerOf(file))
	if err != nil {
		return BackupInfo{}, start, err
	}
	return infoOf(m), start, nil
}

// isEmpty reports whether readBeginning has found a file without a byte.
func isEmpty(start []byte, err error) bool {
	return len(start) == 0 && errors.Is(err, backup.ErrDamaged)
}

func readerOf(file vfs.File) io.Reader { return io.NewSectionReader(file, 0, math.MaxInt64) }
