package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"text/tabwriter"
	"time"
	"unicode/utf16"

	"github.com/raft/raft/internal/recovery"
)

type (
	object = map[string]any
	row    []any
)

func newTable(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 0, 2, ' ', 0) }

// print writes value as a line of JSON or rows as a table, as -o says.
func (t *tool) print(value any, rows ...row) error {
	if t.output == "json" {
		return printJSON(t.stdout, value)
	}
	return printRows(t.stdout, rows)
}

func printRows(out io.Writer, rows []row) error {
	w := newTable(out)
	for _, r := range rows {
		cells := make([]string, len(r))
		for i, cell := range r {
			cells[i] = cmp.Or(printable(fmt.Sprint(cell)), "-")
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	return w.Flush()
}

// printf is print with one line in place of a table.
func (t *tool) printf(value any, format string, args ...any) error {
	return t.print(value, row{fmt.Sprintf(format, args...)})
}

func (t *tool) warnf(format string, args ...any) {
	fmt.Fprintln(t.stderr, "Warning:", printable(fmt.Sprintf(format, args...)))
}

// progress returns a function that reports now and then how far a long command is, such as "3 of 9 groups restored".
func (t *tool) progress(what string) recovery.Progress {
	show := t.occasional()
	return func(done, total int) {
		if done < total {
			show("Progress: %d of %d %s.", done, total, what)
		}
	}
}

// occasional returns a function that prints a line to standard error, unless it has done so lately.
func (t *tool) occasional() func(format string, args ...any) {
	shownAt := time.Now()
	return func(format string, args ...any) {
		if time.Since(shownAt) >= progressInterval {
			shownAt = time.Now()
			fmt.Fprintln(t.stderr, printable(fmt.Sprintf(format, args...)))
		}
	}
}

// watchProgress asks now and then how far a change is, and prints what is new.
func (t *tool) watchProgress(ctx context.Context, describe func(context.Context) string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	group.Go(func() {
		for shown := ""; pause(ctx, progressInterval); {
			if line := describe(ctx); line != "" && line != shown {
				fmt.Fprintln(t.stderr, "Progress:", printable(line))
				shown = line
			}
		}
	})
	return func() {
		cancel()
		group.Wait()
	}
}

// lockedWriter lets several goroutines write whole lines.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}

// printable escapes characters that a terminal would interpret or hide.
func printable(text string) string {
	var b strings.Builder
	for _, r := range text {
		if strconv.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}

// printJSON writes one line. It also escapes the control characters that JSON allows in a string.
func printJSON(w io.Writer, value any) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	var line strings.Builder
	for _, r := range string(data) {
		if strconv.IsPrint(r) {
			line.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&line, `\u%04x`, unit)
		}
	}
	_, err = fmt.Fprintln(w, line.String())
	return err
}

// count returns a number with its noun, such as "1 move" or "2 moves".
func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}
