package pagecheck

import (
	"context"
	_ "embed"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var screenshots = flag.String("screenshots", "", "write screenshots to this `directory`")

const timeout = time.Minute // of each wait

// tab is an open page. Console errors and requests to other addresses fail the test.
type tab struct {
	t       *testing.T
	ctx     context.Context
	address string

	downloads string      // a directory
	questions chan string // of dialogs that have opened

	mu       sync.Mutex // guards what follows
	requests int
	problems []string
	outage   bool // failed requests are expected
}

func chromium(t *testing.T) string {
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Fatal("these tests need chromium on PATH")
	return ""
}

func open(t *testing.T, address string) *tab {
	b := newTab(t, address)
	b.load()
	return b
}

func (b *tab) load() { b.do(chromedp.Navigate(b.address)) }

func newTab(t *testing.T, address string) *tab {
	options := []chromedp.ExecAllocatorOption{
		chromedp.ExecPath(chromium(t)), chromedp.StartTimeout(2 * timeout), chromedp.Flag("no-sandbox", os.Geteuid() == 0),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
	}
	for _, name := range []string{"headless", "hide-scrollbars", "disable-gpu", "disable-quic", "no-first-run", "disable-dev-shm-usage",
		"disable-background-networking", "disable-component-update", "disable-sync"} {
		options = append(options, chromedp.Flag(name, true))
	}
	b := &tab{t: t, address: address, downloads: t.TempDir(), questions: make(chan string, 16)}
	ctx, cancel := context.WithTimeout(context.Background(), 5*timeout)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewExecAllocator(ctx, options...)
	t.Cleanup(cancel)
	b.ctx, cancel = chromedp.NewContext(ctx, chromedp.WithListener(b.observe))
	t.Cleanup(cancel)
	t.Cleanup(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		assert.Empty(t, b.problems)
		assert.Positive(t, b.requests, "requests are observed")
	})
	b.do(chromedp.EmulateViewport(1400, 800))
	_, err := chromedp.CallBrowser(b.ctx, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: b.downloads})
	require.NoError(t, err)
	return b
}

func (b *tab) observe(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		b.requests++
		if url := strings.Replace(e.Request.URL, "me:secret@", "", 1); !strings.HasPrefix(url, b.address) && !strings.HasPrefix(url, "data:") {
			b.problems = append(b.problems, "request to "+url)
		}
	case *page.EventJavascriptDialogOpening:
		b.questions <- e.Message
	case *runtime.EventExceptionThrown:
		b.problems = append(b.problems, fmt.Sprintf("%+v", e.ExceptionDetails.Exception))
	case *runtime.EventConsoleAPICalled:
		b.problems = append(b.problems, fmt.Sprint("console.", e.Type))
	case *log.EventEntryAdded:
		if e.Entry.Level == "error" && !(b.outage && e.Entry.Source == "network") {
			b.problems = append(b.problems, e.Entry.Text+" "+e.Entry.URL)
		}
	}
}

func (b *tab) expectFailedRequests() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.outage = true
}

func (b *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	require.NoError(b.t, chromedp.Do(b.ctx, steps...))
}

// eval returns the value of an expression as text, or nothing if it is falsy. $ finds an element.
func (b *tab) eval(expression string) string {
	b.t.Helper()
	value, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](`($ => String((`+expression+`) || ""))(s => document.querySelector(s))`))
	require.NoError(b.t, err)
	return value
}

// await returns the value of an expression once it is truthy.
func (b *tab) await(format string, args ...any) string {
	b.t.Helper()
	expression, tick := fmt.Sprintf(format, args...), time.Tick(100*time.Millisecond)
	for start := time.Now(); time.Since(start) < timeout; <-tick {
		if value := b.eval(expression); value != "" {
			return value
		}
	}
	b.t.Fatalf("never true: %s\n%s", expression, b.eval("document.body.innerText"))
	return ""
}

func (b *tab) awaitText(selector, text string) {
	b.t.Helper()
	b.await(`$(%q)?.textContent.includes(%q)`, selector, text)
}

// click presses a button once it is on. It does not go by position, because cards move when one above them gains a line.
func (b *tab) click(selector string) {
	b.t.Helper()
	b.await(`(e => %s && !e.click())($(%q))`, isOn, selector)
}

const isOn = `e?.checkVisibility() && e.ariaDisabled !== "true" && e.ariaBusy !== "true"`

// clickAndAnswer presses a button that opens a dialog, and returns its question.
func (b *tab) clickAndAnswer(selector string, accept bool) string {
	b.t.Helper()
	asked := make(chan string, 1)
	go func() { // the dialog may block the click
		select {
		case question := <-b.questions:
			_, err := chromedp.Call(b.ctx, page.HandleJavaScriptDialog, page.HandleJavaScriptDialogParams{Accept: accept})
			assert.NoError(b.t, err)
			asked <- question
		case <-b.ctx.Done():
		}
	}()
	b.click(selector)
	select {
	case question := <-asked:
		return question
	case <-time.After(timeout):
		b.t.Fatalf("%s asks nothing\n%s", selector, b.eval("document.body.innerText"))
		return ""
	}
}

// awaitLeaderBand waits until the diagram has the colour of a term in its right half.
func (b *tab) awaitLeaderBand() {
	b.t.Helper()
	b.await(`(canvas => {
		const style = getComputedStyle(canvas), terms = [0, 1, 2, 3, 4, 5, 6, 7].map(n => parseInt(style.getPropertyValue("--term" + n).slice(1), 16));
		const data = canvas.getContext("2d").getImageData(canvas.width / 2, 0, canvas.width / 2, canvas.height).data;
		let pixels = 0;
		for (let i = 0; i < data.length; i += 4) pixels += terms.includes(data[i] << 16 | data[i + 1] << 8 | data[i + 2]);
		return pixels > 400;
	})($("#diagram"))`)
}

//go:embed readable.js
var findUnreadable string

// checkLayouts checks that the page fits a phone and a desktop, and can be read in light and dark. It writes screenshots if asked to.
func (b *tab) checkLayouts(name string) {
	b.t.Helper()
	for _, width := range []int64{375, 1280} {
		b.do(chromedp.EmulateViewport(width, 800))
		b.await(`innerWidth === %d && document.documentElement.scrollWidth <= innerWidth`, width)
		for _, theme := range []string{"light", "dark"} {
			b.screenshot(fmt.Sprint(name, "-", width, "-", theme))
			assert.Empty(b.t, b.eval(findUnreadable), "%s at %d px, %s", name, width, theme)
			background := b.eval(`getComputedStyle(document.body).backgroundColor`)
			b.click("#theme")
			b.await(`getComputedStyle(document.body).backgroundColor !== %q`, background)
		}
	}
}

func (b *tab) screenshot(name string) {
	if *screenshots == "" {
		return
	}
	picture, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
	require.NoError(b.t, err)
	require.NoError(b.t, os.MkdirAll(*screenshots, 0o755))
	require.NoError(b.t, os.WriteFile(filepath.Join(*screenshots, name+".png"), picture, 0o644))
}
