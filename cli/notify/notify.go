// Package notify sends the cluster's events to syslog, a command, a webhook or an email server, as
// configured in events.conf on the host of a metadata server:
//
//	# RECEIVER  SEVERITY  WHERE
//	syslog      info      [udp://HOST:PORT | tcp://HOST:PORT | unix://PATH]
//	command     warning   /PATH/OF/PROGRAM [ARGUMENT...]
//	webhook     error     https://HOST/PATH
//	email       error     smtp://HOST from=ADDRESS to=ADDRESS [user=NAME password-file=PATH]
//
// # DESIGN
//
// Invariant: only a host's administrator decides what runs on it and where it sends data. Receivers
// are therefore not cluster parameters, which the administrator of any other host could set. The
// file and the command are used only if root and the daemon's user alone can change them. No shell
// reads an event's text. Errors never contain a webhook's URL or an SMTP password, and SMTP
// credentials are sent only over verified TLS.
//
// The package has no goroutines and no state. meta/monitoring/events decides what is sent when.
package notify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"pstorage/admin/views"
	"pstorage/cli/print"
	"pstorage/internal/smallfile"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
)

const (
	// FileName is that of the file, in the cluster's directory below /etc/pstorage.
	FileName = "events.conf"
	// maxFile bounds its size in bytes.
	maxFile = 64 << 10
	// sendTimeout is how long a receiver may take for one event.
	sendTimeout = 10 * time.Second
)

// notice is an event as receivers get it.
type notice struct {
	views.Event
	Cluster string `json:"cluster"`
	Text    string `json:"text"` // all of it in one line; chat programs show this field
}

// sender delivers a notice before the context ends.
type sender func(context.Context, notice) error

// kinds makes the senders, from the words that follow the severity.
var kinds = map[string]func(words []string) (sender, error){"syslog": newSyslog, "command": newCommand, "webhook": newWebhook, "email": newEmail}

// FromFile returns a function that reads the receivers of a cluster's events from a file. Without
// the file there are none. Those on good lines are returned also if other lines are wrong.
func FromFile(path, cluster string) events.Receivers {
	return func() ([]events.Receiver, error) {
		text, err := readTrusted(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		all, err := parse(text, cluster)
		if err != nil {
			err = fmt.Errorf("%s, %w", path, err)
		}
		return all, err
	}
}

func readTrusted(path string) (string, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe in its place must not hold up the daemon
	if err != nil {
		return "", err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	if err := trusted(path, info); err != nil {
		return "", err
	}
	if info.Size() > maxFile {
		return "", fmt.Errorf("%s is larger than %d bytes", path, maxFile)
	}
	text, err := io.ReadAll(io.LimitReader(f, maxFile))
	return smallfile.Text(text), err
}

// trusted refuses a file that others than root and this process's user can change.
func trusted(path string, info fs.FileInfo) error {
	owner := int(info.Sys().(*syscall.Stat_t).Uid)
	switch {
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file", path)
	case owner != 0 && owner != os.Geteuid():
		return fmt.Errorf("%s is owned by user %d; change its owner to root (chown)", path, owner)
	case info.Mode().Perm()&0o022 != 0:
		return fmt.Errorf("%s is writable by other users; restrict it with chmod go-w", path)
	}
	return nil
}

// parse returns the receivers of the good lines, and what is wrong with the first other one.
func parse(text, cluster string) (all []events.Receiver, wrong error) {
	for i, line := range strings.Split(text, "\n") {
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		r, err := parseLine(words, cluster)
		if err == nil && slices.ContainsFunc(all, func(other events.Receiver) bool { return other.Name == r.Name }) {
			err = fmt.Errorf("only one %s receiver is allowed; use a command to forward events to several destinations", r.Name)
		}
		if err == nil {
			all = append(all, r)
		} else if wrong == nil {
			wrong = fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return all, wrong
}

// parseLine quotes no word in its errors: one in the wrong place may be a secret.
func parseLine(words []string, cluster string) (r events.Receiver, err error) {
	kind := kinds[words[0]]
	if kind == nil {
		return r, errors.New("the receiver type must be syslog, command, webhook, or email")
	}
	if len(words) > 1 {
		r.Least, err = events.ParseSeverity(words[1])
	}
	if len(words) == 1 || err != nil {
		return r, errors.New("the severity must be info, warning, or error")
	}
	send, err := kind(words[2:])
	r.Name, r.Send = words[0], func(ctx context.Context, e *metapb.Event) error {
		ctx, cancel := context.WithTimeout(ctx, sendTimeout)
		defer cancel()
		view := views.NewEvent(e)
		return send(ctx, notice{view, cluster, cluster + ": " + print.EventBrief(view)})
	}
	return r, err
}
