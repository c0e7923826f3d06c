// Package browser drives a headless Chromium through ChromeDriver, by the WebDriver protocol, for
// the tests and trials of the web console.
//
// # DESIGN
//
// A Browser keeps its first error, and does nothing after that. So a tour reads as a list of steps,
// with one check of Err at its end. Steps wait for what they need, up to a limit; none sleeps for a
// fixed time. One goroutine at a time may use a Browser.
package browser

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"pstorage/itest/harness/eventually"
)

const (
	// patience is how long a step waits. It is for a machine that has much else to do.
	patience     = 90 * time.Second
	pollInterval = 50 * time.Millisecond
	// elementKey is the name under which WebDriver gives the id of an element.
	elementKey = "element-6066-11e4-a52e-4f735466cecf"
)

// Keys that have no letter.
const (
	Tab   = "\ue004"
	Enter = "\ue007"
)

// ErrMissing means that the programs are not installed.
var ErrMissing = errors.New("chromium and chromedriver are needed (Debian: chromium, chromium-driver)")

// Browser is one window.
type Browser struct {
	ctx     context.Context
	driver  *exec.Cmd
	session string // its URL
	err     error
}

// Start starts a browser with its files in a directory, which is also its home: it trusts the
// authorities in .pki/nssdb there. With lenient it accepts every certificate.
func Start(ctx context.Context, dir string, lenient bool) (*Browser, error) {
	chromium, err := exec.LookPath("chromium")
	if _, noDriver := exec.LookPath("chromedriver"); err != nil || noDriver != nil {
		return nil, ErrMissing
	}
	b := &Browser{ctx: ctx}
	for range 3 { // the driver chooses a port for IPv6, which may be in use for IPv4
		if err = b.startDriver(dir); err == nil {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	flags := []string{"--headless", "--disable-gpu", "--disable-quic", "--no-first-run",
		"--disable-background-networking", "--disable-component-update", "--disable-sync",
		"--disable-dev-shm-usage", "--no-proxy-server", "--hide-scrollbars", "--remote-debugging-pipe", "--user-data-dir=" + filepath.Join(dir, "profile")}
	if os.Geteuid() == 0 {
		flags = append(flags, "--no-sandbox") // it does not start as root otherwise
	}
	var made struct{ SessionID string }
	wanted := object{"acceptInsecureCerts": lenient, "goog:loggingPrefs": object{"browser": "SEVERE"},
		"goog:chromeOptions": object{"binary": chromium, "args": flags}}
	if err := b.call("", object{"capabilities": object{"alwaysMatch": wanted}}, &made); err != nil {
		b.Close()
		return nil, err
	}
	b.session += "/" + made.SessionID
	return b, nil
}

type object = map[string]any

func (b *Browser) startDriver(home string) error {
	b.driver = exec.Command("chromedriver", "--port=0")
	b.driver.Env, b.driver.SysProcAttr = append(os.Environ(), "HOME="+home), &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	out, err := b.driver.StdoutPipe()
	if err != nil {
		return err
	}
	if err := b.driver.Start(); err != nil {
		return err
	}
	var last string
	for lines := bufio.NewScanner(out); lines.Scan(); {
		last = lines.Text()
		if _, port, found := strings.Cut(last, "started successfully on port "); found {
			b.session = "http://127.0.0.1:" + strings.TrimSuffix(port, ".") + "/session"
			go func() { _, _ = io.Copy(io.Discard, out) }()
			return nil
		}
	}
	return fmt.Errorf("chromedriver has not started: %w: %s", b.driver.Wait(), last)
}

// Close ends the browser and its driver.
func (b *Browser) Close() {
	if request, err := http.NewRequest(http.MethodDelete, b.session, nil); err == nil {
		if reply, err := (&http.Client{Timeout: patience}).Do(request); err == nil {
			_ = reply.Body.Close()
		}
	}
	_ = syscall.Kill(-b.driver.Process.Pid, syscall.SIGKILL) // whatever is left of its group
	_ = b.driver.Wait()
}

// Err returns the first error of any step.
func (b *Browser) Err() error { return b.err }

// call sends a command of WebDriver.
func (b *Browser) call(path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, b.session+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	reply, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		var failure struct{ Value struct{ Message string } }
		return errors.Join(json.NewDecoder(reply.Body).Decode(&failure), errors.New(failure.Value.Message))
	}
	return json.NewDecoder(reply.Body).Decode(&struct{ Value any }{out})
}

// do makes a step once.
func (b *Browser) do(path string, in, out any) {
	if b.err == nil {
		b.err = b.call(path, in, out)
	}
}

// until repeats a step until it succeeds. Its error has the text of the page.
func (b *Browser) until(what string, step func() error) {
	if b.err != nil {
		return
	}
	err := eventually.Within(b.ctx, patience, pollInterval, func(context.Context) error {
		if err := step(); b.err == nil {
			return err
		}
		return nil // the step has recorded its own failure
	})
	if err != nil {
		b.err = fmt.Errorf("%s: %w; the page says:\n%s", what, err, b.Text("body"))
	}
}

func (b *Browser) devTools(command string, parameters object, out any) {
	b.do("/goog/cdp/execute", object{"cmd": command, "params": parameters}, out)
}

// Open loads a page.
func (b *Browser) Open(url string) { b.do("/url", object{"url": url}, nil) }

// Run runs the body of a function in the page, and stores what it returns.
func (b *Browser) Run(script string, out any, arguments ...any) {
	b.do("/execute/sync", object{"script": script, "args": append([]any{}, arguments...)}, out)
}

// Text returns what the first element that a CSS selector finds shows.
func (b *Browser) Text(selector string) (text string) {
	b.Run("return document.querySelector(arguments[0])?.innerText ?? ''", &text, selector)
	return text
}

// See waits until the page shows a text.
func (b *Browser) See(text string) { b.SeeIn("body", text) }

// SeeIn waits until the first element that a CSS selector finds shows a text.
func (b *Browser) SeeIn(selector, text string) {
	b.until(fmt.Sprintf("see %q in %s", text, selector), func() error {
		var shown bool
		err := b.call("/execute/sync",
			object{"script": "return !!document.querySelector(arguments[0])?.innerText.includes(arguments[1])", "args": []string{selector, text}}, &shown)
		if err == nil && !shown {
			return errors.New("it is not there")
		}
		return err
	})
}

// onElement sends a command to the element that a script finds, as soon as that works.
func (b *Browser) onElement(what, script, argument, command string, in object) {
	b.until(what+" "+argument, func() error {
		var found map[string]string
		if err := b.call("/execute/sync", object{"script": script, "args": []string{argument}}, &found); err != nil {
			return err
		}
		if found == nil {
			return errors.New("there is none")
		}
		return b.call("/element/"+found[elementKey]+command, in, nil)
	})
}

// Click clicks the first link, button or checkbox with this name, in the content if there is one.
func (b *Browser) Click(text string) {
	b.onElement("click", `const named = within => [...document.querySelectorAll(within + ' :is(a[href], button, summary, [type=checkbox])')].find(e => e.checkVisibility() && (e.ariaLabel ?? e.innerText).trim() == arguments[0])
		const found = named('main') ?? named('body') ?? null
		found?.scrollIntoView({block: 'center'})
		return found`, text, "/click", object{})
}

// Fill types into the field whose label begins with a text, in place of what it has.
func (b *Browser) Fill(label, keys string) {
	const find = `return [...document.querySelectorAll('input, select')].find(e => (e.ariaLabel ` +
		`?? e.labels?.[0]?.innerText ?? '').startsWith(arguments[0])) ?? null`
	b.onElement("clear", find, label, "/clear", object{})
	b.onElement("fill", find, label, "/value", object{"text": keys})
}

// Press presses keys, one after the other, wherever the focus is.
func (b *Browser) Press(keys string) {
	var actions []object
	for _, key := range keys {
		actions = append(actions, object{"type": "keyDown", "value": string(key)}, object{"type": "keyUp", "value": string(key)})
	}
	b.do("/actions", object{"actions": []object{{"type": "key", "id": "keyboard", "actions": actions}}}, nil)
}

// Clipboard waits until something was copied, and returns it.
func (b *Browser) Clipboard() (text string) {
	b.do("/permissions", object{"descriptor": object{"name": "clipboard-read"}, "state": "granted"}, nil)
	b.until("read the clipboard", func() error {
		err := b.call("/execute/sync", object{"script": "return navigator.clipboard.readText()", "args": []any{}}, &text)
		if err == nil && text == "" {
			return errors.New("it is empty")
		}
		return err
	})
	return text
}

// Complaints returns the errors of scripts, and violations of a page's policy, since the last call.
func (b *Browser) Complaints() (all []string) {
	var entries []struct{ Message, Source string }
	b.do("/se/log", object{"type": "browser"}, &entries)
	for _, e := range entries {
		if e.Source != "network" {
			all = append(all, e.Message)
		}
	}
	return all
}

// Unnamed returns the roles of the controls and pictures for which a screen reader has no name.
func (b *Browser) Unnamed() (roles []string) {
	type value struct{ Value string }
	var tree struct {
		Nodes []struct {
			Ignored    bool
			Role, Name value
		}
	}
	b.devTools("Accessibility.getFullAXTree", object{}, &tree)
	for _, n := range tree.Nodes {
		switch n.Role.Value {
		case "link", "button", "textbox", "searchbox", "spinbutton", "combobox", "checkbox", "image", "progressbar", "heading":
			if !n.Ignored && strings.TrimSpace(n.Name.Value) == "" {
				roles = append(roles, n.Role.Value)
			}
		}
	}
	return roles
}

// Screen gives the window a size in pixels, and the system a dark or a light theme.
func (b *Browser) Screen(width, height int, dark bool) {
	b.devTools("Emulation.setDeviceMetricsOverride", object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false}, nil)
	scheme := map[bool]string{false: "light", true: "dark"}[dark]
	b.devTools("Emulation.setEmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
}

// Size returns that of the whole page, in pixels.
func (b *Browser) Size() (width, height int) {
	var size [2]int
	b.Run("return [document.documentElement.scrollWidth, document.documentElement.scrollHeight]", &size)
	return size[0], size[1]
}

// Picture writes what the window shows to a PNG file.
func (b *Browser) Picture(path string) {
	var shot struct{ Data []byte }
	if b.devTools("Page.captureScreenshot", object{}, &shot); b.err == nil {
		b.err = os.WriteFile(path, shot.Data, 0o644)
	}
}
