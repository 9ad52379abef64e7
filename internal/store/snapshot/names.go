package snapshot

import (
	"fmt"
	"strconv"
	"strings"
)

const (
	fileSuffix    = ".snap"
	tempSuffix    = ".tmp"
	partialSuffix = ".part"
	copySuffix    = ".copy"
)

func fileName(id ID) string { return formatName(fileSuffix, id.Index, id.Term) }

func copyName(id ID) string { return formatName(copySuffix, id.Index, id.Term) }

func tempName(id ID, identity uint64) string {
	return formatName(tempSuffix, id.Index, id.Term, identity)
}

func partialName(info Info) string {
	return formatName(partialSuffix, info.Index, info.Term, uint64(info.Size), info.Identity)
}

func parseFile(name string) (ID, bool) { return parseID(name, fileSuffix) }

func parseCopy(name string) (ID, bool) { return parseID(name, copySuffix) }

func parseID(name, suffix string) (ID, bool) {
	n, ok := parseName(name, suffix, 2)
	if !ok {
		return ID{}, false
	}
	return ID{n[0], n[1]}, true
}

func parsePartial(name string) (Info, bool) {
	n, ok := parseName(name, partialSuffix, 4)
	if !ok {
		return Info{}, false
	}
	return Info{ID: ID{n[0], n[1]}, Size: int64(n[2]), Identity: n[3]}, true
}

func formatName(suffix string, numbers ...uint64) string {
	var parts []string
	for _, n := range numbers {
		parts = append(parts, fmt.Sprintf("%016x", n))
	}
	return strings.Join(parts, "-") + suffix
}

// parseName returns the numbers in a name made by formatName. It reports false for other names.
func parseName(name, suffix string, count int) ([]uint64, bool) {
	digits, _ := strings.CutSuffix(name, suffix)
	var numbers []uint64
	for part := range strings.SplitSeq(digits, "-") {
		n, err := strconv.ParseUint(part, 16, 64)
		if err != nil {
			return nil, false
		}
		numbers = append(numbers, n)
	}
	return numbers, len(numbers) == count && formatName(suffix, numbers...) == name
}
