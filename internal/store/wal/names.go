package wal

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

const (
	segmentSuffix = ".wal"
	spareSuffix   = ".spare"
)

func fileName(number uint64, suffix string) string { return fmt.Sprintf("%016x%s", number, suffix) }

// fileNumber returns the number in a name made by fileName. It reports false for other names.
func fileNumber(name, suffix string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, suffix)
	if !ok || len(digits) != 16 {
		return 0, false
	}
	number, err := strconv.ParseUint(digits, 16, 64)
	return number, err == nil && number > 0 && fileName(number, suffix) == name
}

// markerName names an empty file that shows that its directory has held a log. A log that has lost all its
// segments must not start again empty.
const markerName = "begun"

// UnfinishedName names an empty file that makes Open refuse a directory which is still being filled. It
// looks like the name of a segment, so releases that do not know it refuse the directory as damaged.
const UnfinishedName = "ffffffffffffffff" + segmentSuffix

// ErrUnfinished is returned by Open for a directory with that file.
var ErrUnfinished = errors.New("it holds an unfinished restore of a backup: repeat the restore")

// Owns reports whether a file in the directory of a log belongs to the log.
func Owns(name string) bool {
	_, isSegment := fileNumber(name, segmentSuffix)
	_, isSpare := fileNumber(name, spareSuffix)
	return isSegment || isSpare || name == markerName
}

// path does not clean the directory's name, because that changes the meaning of some names on some
// systems.
func (j *journal) path(name string) string { return j.dir + "/" + name }
