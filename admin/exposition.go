package admin

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/raft/raft"
)

// exposition is text in the format 0.0.4 of Prometheus. Samples belong to the family that was begun last.
type exposition struct {
	text bytes.Buffer
	node raft.NodeID
	name string
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

func label[T ~string](name string, value T) string {
	return name + `="` + labelEscaper.Replace(strings.ToValidUTF8(string(value), "\uFFFD")) + `"`
}

func (e *exposition) family(kind, name, help string) *exposition {
	e.name = name
	fmt.Fprintf(&e.text, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, kind)
	return e
}

func (e *exposition) gauge(name, help string) *exposition   { return e.family("gauge", name, help) }
func (e *exposition) counter(name, help string) *exposition { return e.family("counter", name, help) }
func (e *exposition) histogram(name, help string) *exposition {
	return e.family("histogram", name, help)
}

// add writes a number, a bool or a histogram.
func (e *exposition) add(value any, labels ...string) {
	switch v := value.(type) {
	case raft.Histogram:
		labels = slices.Clip(labels)
		for _, b := range v.Buckets {
			e.line("_bucket", b.Count, append(labels, label("le", strconv.FormatFloat(b.UpperBound, 'g', -1, 64))))
		}
		e.line("_bucket", v.Count, append(labels, label("le", "+Inf")))
		e.line("_sum", v.Sum, labels)
		e.line("_count", v.Count, labels)
	case bool:
		if v {
			e.line("", 1, labels)
		} else {
			e.line("", 0, labels)
		}
	default:
		e.line("", v, labels)
	}
}

// addIf is add for a series that may be absent.
func (e *exposition) addIf(isPresent bool, value any, labels ...string) {
	if isPresent {
		e.add(value, labels...)
	}
}

func (e *exposition) line(suffix string, number any, labels []string) {
	all := append([]string{label("node", e.node)}, labels...)
	fmt.Fprintf(&e.text, "%s%s{%s} %v\n", e.name, suffix, strings.Join(all, ","), number)
}
