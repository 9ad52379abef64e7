package recovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/raft/raft/internal/ops/textfile"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/backup"
	"github.com/raft/raft/internal/store/vfs"
)

// A set is a directory with a backup of each group, and a manifest that lists them. The manifest is written last, and replaces
// that of an earlier set at once. The files of each run have names of their own, so the earlier set stays whole until then.

// ManifestName is the file that makes a directory a set.
const ManifestName = "manifest.json"

const (
	manifestVersion  = 1
	maxManifestBytes = 256 << 20
)

type manifest struct {
	Version int           `json:"raft_backup_set"`
	Backups []GroupBackup `json:"backups"`
}

var (
	// setFile matches the names that WriteSet gives to backups: the group, and the number of the run.
	setFile = regexp.MustCompile(`^group-(\d+)\.(\d{1,9})\.backup$`)

	// looseFile matches the names of backups that were taken one by one.
	looseFile = regexp.MustCompile(`^(?:group[-_]?|g)?(\d+)(?:\.(?:backup|bak|snap))?(?:\.gz)?$`)
)

// WriteSet makes dir the set of these groups. take writes the backup of one to a new file, and is called for several at once.
func WriteSet(ctx context.Context, dir string, groups []proto.GroupID, progress Progress, take func(context.Context, proto.GroupID, *os.File) error) (
	backups []GroupBackup, err error,
) {
	defer func() { err = backupError("write a set of backups to "+dir, err) }()
	if len(groups) == 0 {
		return nil, proto.WithSentinel(errors.New("there is no group"), proto.ErrNoData)
	}
	fs := vfs.OS()
	run, lock, err := beginSet(fs, dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = vfs.RemoveLock(lock) }() // the outcome does not depend on its file
	defer removeObsolete(dir, run)
	backups = make([]GroupBackup, len(groups))
	err = Each(ctx, len(groups), parallelFiles, progress, func(ctx context.Context, i int) (err error) {
		b := &backups[i]
		b.Group, b.File = groups[i], filepath.Join(dir, setFileName(groups[i], run))
		if err = writeSynced(b.File, func(file *os.File) error { return take(ctx, b.Group, file) }); err == nil {
			b.Info, err = b.check()
		}
		return groupError(b.Group, err)
	})
	if err == nil {
		err = writeManifest(fs, dir, backups)
	}
	if err != nil {
		return nil, err
	}
	return backups, nil
}

func groupError(group proto.GroupID, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("group %d: %w", group, err)
}

// beginSet locks a directory, and returns a number that none of its backups has.
func beginSet(fs vfs.FS, dir string) (run int, lock io.Closer, err error) {
	if hasLogFiles(fs, dir) {
		return 0, nil, proto.WithSentinel(errors.New("it is a data directory: name another one"), iofs.ErrExist)
	}
	if _, err := readManifest(dir); err != nil && !errors.Is(err, iofs.ErrNotExist) { // it may be another program's
		return 0, nil, err
	}
	if err := fs.MkdirAll(dir); err != nil {
		return 0, nil, err
	}
	if lock, err = fs.Lock(dir); err != nil {
		return 0, nil, err
	}
	names, _ := fs.List(dir) // then no file can be made either
	for _, name := range names {
		if match := setFile.FindStringSubmatch(name); match != nil {
			number, _ := strconv.Atoi(match[2])
			run = max(run, number)
		}
	}
	return run + 1, lock, nil
}

// writeSynced writes a file that only its owner can read.
func writeSynced(name string, write func(*os.File) error) error {
	file, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err = write(file); err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

func writeManifest(fs vfs.FS, dir string, backups []GroupBackup) error {
	m := manifest{manifestVersion, slices.Clone(backups)}
	for i := range m.Backups {
		m.Backups[i].File = filepath.Base(m.Backups[i].File)
	}
	name := filepath.Join(dir, ManifestName)
	err := writeSynced(name+".unfinished", func(file *os.File) error {
		encoder := json.NewEncoder(file)
		encoder.SetIndent("", "\t")
		return encoder.Encode(m)
	})
	if err == nil {
		err = fs.SyncDir(dir) // the names of the backups come first
	}
	if err == nil {
		err = os.Rename(name+".unfinished", name)
	}
	if err != nil {
		return err
	}
	return fs.SyncDir(dir)
}

// removeObsolete removes the files that a run leaves without a use: its own if the manifest does not list them, and otherwise the
// earlier ones of its groups. Those of other groups may be their last backups.
func removeObsolete(dir string, run int) {
	backups, err := readManifest(dir)
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return
	}
	isRenewed := map[string]bool{}
	for _, b := range backups {
		isRenewed[fmt.Sprint(b.Group)] = filepath.Base(b.File) == setFileName(b.Group, run)
	}
	files, _ := os.ReadDir(dir)
	for _, file := range files {
		if match := setFile.FindStringSubmatch(file.Name()); match != nil && isRenewed[match[1]] != (match[2] == strconv.Itoa(run)) {
			_ = os.Remove(filepath.Join(dir, file.Name()))
		}
	}
}

func setFileName(group proto.GroupID, run int) string {
	return fmt.Sprintf("group-%d.%d.backup", group, run)
}

func readManifest(dir string) ([]GroupBackup, error) {
	name := filepath.Join(dir, ManifestName)
	data, err := textfile.Read(name, maxManifestBytes)
	if err != nil {
		return nil, err
	}
	var m manifest
	switch err := json.Unmarshal(data, &m); {
	case m.Version > manifestVersion:
		return nil, fmt.Errorf("%w: %s has version %d, and this one reads version %d", backup.ErrNewer, name, m.Version, manifestVersion)
	case err != nil:
		return nil, fmt.Errorf("%w: %s cannot be read: %w", backup.ErrDamaged, name, err)
	case m.Version != manifestVersion || len(m.Backups) == 0:
		return nil, fmt.Errorf("%w: %s is not the manifest of a set of backups", backup.ErrDamaged, name)
	}
	for i, b := range m.Backups {
		if b.File != filepath.Base(b.File) || b.Info.Index == 0 {
			return nil, fmt.Errorf("%w: %s has an invalid entry for group %d", backup.ErrDamaged, name, b.Group)
		}
		m.Backups[i].File = filepath.Join(dir, b.File)
	}
	return m.Backups, nil
}

// ReadSet lists the backups of a set, sorted by group. In a directory without a manifest it lists the files that are named after
// a group, without their Info.
func ReadSet(dir string) (backups []GroupBackup, err error) {
	if backups, err = readManifest(dir); errors.Is(err, iofs.ErrNotExist) {
		backups, err = listLoose(dir)
	}
	if err == nil {
		err = sortByGroup(backups)
	}
	if err != nil {
		return nil, backupError("read the set of backups in "+dir, err)
	}
	return backups, nil
}

func listLoose(dir string) (backups []GroupBackup, err error) {
	files, err := os.ReadDir(dir)
	for _, file := range files {
		if setFile.MatchString(file.Name()) {
			return nil, fmt.Errorf("%w: it has no %s, so it was interrupted or is copied in part", backup.ErrDamaged, ManifestName)
		}
		if match := looseFile.FindStringSubmatch(file.Name()); match != nil && !file.IsDir() {
			if group, err := strconv.ParseUint(match[1], 10, 64); err == nil {
				backups = append(backups, GroupBackup{Group: proto.GroupID(group), File: filepath.Join(dir, file.Name())})
			}
		}
	}
	if err == nil && len(backups) == 0 {
		err = proto.WithSentinel(fmt.Errorf("it has no %s, and no file that is named after a group, such as 7.backup", ManifestName), proto.ErrNoData)
	}
	return backups, err
}

// sortByGroup returns an error if two backups are of one group.
func sortByGroup(backups []GroupBackup) error {
	slices.SortStableFunc(backups, func(a, b GroupBackup) int { return cmp.Compare(a.Group, b.Group) })
	for i := 1; i < len(backups); i++ {
		if a, b := backups[i-1], backups[i]; a.Group == b.Group {
			return proto.WithSentinel(fmt.Errorf("both %s and %s are backups of group %d: keep one", a.File, b.File, a.Group), proto.ErrInvalidChange)
		}
	}
	return nil
}
