package console

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"pstorage/itest/harness/browser"
)

// Trial says what is tried, and where.
type Trial struct {
	Binary, Dir string
	Pictures    string // folder for them; empty: none are kept
}

// screens are a phone, a laptop and a large monitor.
var screens = [][2]int{{390, 844}, {1280, 800}, {2560, 1440}}

// window is a browser that takes pictures.
type window struct {
	*browser.Browser
	folder string
	faults []error
}

// open starts a browser that trusts the authority, given as PEM, and no other exception.
func (t Trial) open(ctx context.Context, authority string) (*window, error) {
	block, _ := pem.Decode([]byte(authority))
	if block == nil {
		return nil, errors.New("no certificate in " + authority)
	}
	home := filepath.Join(t.Dir, "browser")
	store, file := filepath.Join(home, ".pki/nssdb"), filepath.Join(home, "authority.der")
	if err := errors.Join(os.MkdirAll(store, 0o700), os.WriteFile(file, block.Bytes, 0o600)); err != nil {
		return nil, err
	}
	for _, args := range [][]string{{"-N", "--empty-password"}, {"-A", "-n", "cluster", "-t", "C,,", "-i", file}} {
		if out, err := exec.CommandContext(ctx, "certutil", append(args, "-d", "sql:"+store)...).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("certutil (Debian: libnss3-tools): %w: %s", err, out)
		}
	}
	b, err := browser.Start(ctx, home, false)
	if err != nil {
		return nil, err
	}
	b.Screen(screens[1][0], screens[1][1], false)
	return &window{Browser: b, folder: t.Pictures}, nil
}

// look checks the page on each screen, and takes its pictures.
func (w *window) look(name string) {
	for _, screen := range screens {
		w.Screen(screen[0], screen[1], false)
		width, height := w.Size()
		if width > screen[0] {
			w.faults = append(w.faults, fmt.Errorf("%s is %d pixels wide on a screen of %d", name, width, screen[0]))
		}
		for _, theme := range []string{"light", "dark"} {
			if w.folder != "" {
				w.Screen(screen[0], min(height, 3*screen[1]), theme == "dark")
				w.Picture(filepath.Join(w.folder, fmt.Sprintf("%s-%d-%s.png", name, screen[0], theme)))
			}
		}
	}
	w.Screen(screens[1][0], screens[1][1], false)
	if found := append(w.Unnamed(), w.Complaints()...); len(found) > 0 {
		w.faults = append(w.faults, fmt.Errorf("%s: without a name, or failed: %q", name, found))
	}
}

// close ends the browser, and returns what has gone wrong.
func (w *window) close() error {
	w.Close()
	return errors.Join(append(w.faults, w.Err())...)
}
