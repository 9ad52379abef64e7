package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/raft/raft"
)

// groupList is ranges of groups, each with its first and its last.
type groupList [][2]raft.GroupID

// set adds numbers and ranges, such as 1-8,17.
func (l *groupList) set(text string) error {
	malformed := errors.New("want numbers and ranges of groups, such as 1-8,17")
	items := strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	for _, item := range items {
		from, to, isRange := strings.Cut(item, "-")
		if !isRange {
			to = from
		}
		first, badFirst := strconv.ParseUint(from, 10, 64)
		last, badLast := strconv.ParseUint(to, 10, 64)
		if badFirst != nil || badLast != nil || first > last {
			return malformed
		}
		*l = append(*l, [2]raft.GroupID{raft.GroupID(first), raft.GroupID(last)})
	}
	if len(items) == 0 {
		return malformed
	}
	return nil
}

func (l groupList) has(group raft.GroupID) bool {
	return slices.ContainsFunc(l, func(r [2]raft.GroupID) bool { return r[0] <= group && group <= r[1] })
}

// checkWithin returns an error if a number or a range of the list has none of these groups.
func (l groupList) checkWithin(groups []raft.GroupID, where string) error {
	for _, r := range l {
		if !slices.ContainsFunc(groups, groupList{r}.has) {
			return fmt.Errorf("there is no group %s %s", describeRange(r), where)
		}
	}
	return nil
}

var errNoGroupLeft = failf(exitUsage, "-only and -except leave no group")

// selects reports whether -only and -except leave a group in.
func (s *settings) selects(group raft.GroupID) bool {
	return (s.only == nil || s.only.has(group)) && !s.except.has(group)
}

// maxRanges bounds a list of groups in a sentence.
const maxRanges = 12

// describeGroups names sorted groups, such as "group 7" or "9 groups (1-8,17)".
func describeGroups(groups []raft.GroupID) string {
	if len(groups) == 1 {
		return fmt.Sprint("group ", groups[0])
	}
	var ranges groupList
	for _, group := range groups {
		if n := len(ranges); n > 0 && ranges[n-1][1]+1 == group {
			ranges[n-1][1] = group
		} else {
			ranges = append(ranges, [2]raft.GroupID{group, group})
		}
	}
	var words []string
	for _, r := range ranges[:min(len(ranges), maxRanges)] {
		words = append(words, describeRange(r))
	}
	if len(ranges) > maxRanges {
		words = append(words, "...")
	}
	return strings.TrimSuffix(fmt.Sprintf("%d groups (%s)", len(groups), strings.Join(words, ",")), " ()")
}

func describeRange(r [2]raft.GroupID) string {
	if r[0] == r[1] {
		return fmt.Sprint(r[0])
	}
	return fmt.Sprint(r[0], "-", r[1])
}

// findings gathers the groups of which the same is to be said, in the order in which it was first said.
type findings struct {
	texts  []string
	groups map[string][]raft.GroupID
}

func (f *findings) add(group raft.GroupID, text string) {
	if f.groups == nil {
		f.groups = map[string][]raft.GroupID{}
	}
	if f.groups[text] == nil {
		f.texts = append(f.texts, text)
	}
	f.groups[text] = append(f.groups[text], group)
}

// lines returns a line for each text.
func (f *findings) lines() (lines []string) {
	for _, text := range f.texts {
		lines = append(lines, describeGroups(slices.Compact(slices.Sorted(slices.Values(f.groups[text]))))+": "+text)
	}
	return lines
}
