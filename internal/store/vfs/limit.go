package vfs

// limit is a bound that a probe has found. While hidden is 0, the system's statement holds.
//
// The stated free space changes with the files of all programs, and a quota covers only some of them. So a Volume counts its
// own files. What others free grants nothing before the next probe. What they take counts, unless a probe has shown otherwise.
type limit struct {
	hidden  int64 // how much of the stated free space was refused
	total   int64 // the files in the directory, and the space that they could still get
	left    int64 // that space, less what the files have grown since
	isApart bool  // other programs write outside the quota
}

// free returns how much of the stated free space can be had.
func (l limit) free(stated int64) int64 {
	if !l.isApart {
		stated -= l.hidden
	}
	return max(0, min(stated, l.left, l.total))
}

// next returns the limit after a probe that has got a part of the stated free space, beside files that use some bytes.
func (l limit) next(stated, got, used int64) limit {
	next := limit{hidden: stated - got, total: max(1, got+used), left: got, isApart: l.isApart}
	ifApart, ifShared := l.left, stated-l.hidden
	switch gap := distance(ifApart, ifShared); {
	case l.hidden == 0, gap <= max(l.total/8, smallestProbe): // a probe is not exact enough to tell
	case distance(got, ifApart) < gap/2:
		next.isApart = true
	case distance(got, ifShared) < gap/2:
		next.isApart = false
	}
	return next
}

func distance(a, b int64) int64 { return max(a-b, b-a) }
