package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/ports"
)

// volumeSize is the size of each contender's volume. All copies together are smaller than the
// amount of dirty pages at which the kernel begins to write to the disk (a tenth of the memory).
// Otherwise the disk would be measured, too, and writing to it would take processor time from the
// contender being measured.
const volumeSize = 512 << 20

// contender is a server under test.
type contender struct {
	name  string
	uri   string
	parts []part
	blank bool // keeps no data, or has those of another contender
	stop  func() error
}

// part is one of a contender's processes.
type part struct {
	name string
	pid  int
}

// usage returns the usage of all parts together.
func (c *contender) usage() (total cluster.Usage, err error) {
	for _, p := range c.parts {
		u, err := cluster.UsageOf(p.pid)
		if err != nil {
			return total, fmt.Errorf("%s: %w", p.name, err)
		}
		total.CPU += u.CPU
		total.RSS += u.RSS
	}
	return total, nil
}

// oneReplica starts a whole cluster in one process. way returns the URI of its volume.
func oneReplica(ctx context.Context, c config, way func(*cluster.Up, string) string, args ...string) (*contender, error) {
	args = append([]string{"--cs", "1", "--replicas", "1", "--volume", fmt.Sprintf("v=%d", volumeSize)}, args...)
	u, err := cluster.StartUp(ctx, c.binary, filepath.Join(c.dir, "up"), args...)
	if err != nil {
		return nil, err
	}
	stop := func() error {
		_, err := u.Stop()
		return errors.Join(err, os.RemoveAll(u.Dir))
	}
	return &contender{name: "pstorage", uri: way(u, "v"), parts: []part{{"up", u.PID()}}, stop: stop}, nil
}

// listenNBD returns the address at which pstorage's front end listens.
func (c config) listenNBD(name string, local bool) string {
	if local {
		return "unix:" + c.socket(name)
	}
	return "127.0.0.1:0"
}

// inMemory starts pstorage's front end without a cluster, for a volume in memory. way is the
// beginning of its URI.
func inMemory(ctx context.Context, c config, name, way string, args ...string) (*contender, error) {
	return c.start(ctx, name, way, append([]string{c.binary, "bench-target", "--size", fmt.Sprint(volumeSize)}, args...)...)
}

// start runs a program that prints where it serves a volume, and then that it is ready.
func (c config) start(ctx context.Context, name, way string, command ...string) (*contender, error) {
	p, err := cluster.Start(ctx, name, filepath.Join(c.dir, name+".log"), nil, command...)
	if err != nil {
		return nil, err
	}
	return &contender{
		name: name, uri: p.URL(way), parts: []part{{name, p.PID()}},
		stop: func() error { _, err := p.Stop(); return err },
	}, nil
}

// socket returns the path of a server's unix socket.
func (c config) socket(name string) string { return filepath.Join(c.dir, name+".sock") }

// raw creates a file for another project's server, on the same disk as pstorage's files.
func (c config) raw(name string) (file string, err error) {
	file = filepath.Join(c.dir, name+".raw")
	return file, errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, volumeSize))
}

// nbdkit starts nbdkit on a file.
func nbdkit(c config, local bool) (*contender, error) {
	file, err := c.raw("nbdkit")
	if err != nil {
		return nil, err
	}
	return c.peer("nbdkit", local, func(port int, socket string) []string {
		where := []string{"-i", "127.0.0.1", "-p", fmt.Sprint(port)}
		if local {
			where = []string{"-U", socket}
		}
		return append(append([]string{"nbdkit", "-f"}, where...), "file", file)
	}, file)
}

// qemuNBD starts qemu-nbd on a file.
func qemuNBD(c config, local bool) (*contender, error) {
	file, err := c.raw("qemu-nbd")
	if err != nil {
		return nil, err
	}
	return c.peer("qemu-nbd", local, func(port int, socket string) []string {
		where := []string{"-b", "127.0.0.1", "-p", fmt.Sprint(port)}
		if local {
			where = []string{"-k", socket}
		}
		return throughQemu(where, "writeback", file)
	}, file)
}

// throughQemu returns the command with which qemu-nbd serves an image.
func throughQemu(where []string, cache, image string) []string {
	return append(append([]string{"qemu-nbd"}, where...), "-f", "raw", "-t", "-e", "8", "-x", "v", "--cache="+cache, image)
}

// peer starts another project's server on a free port, or at a unix socket. Stopping it removes the
// file, if there is one.
func (c config) peer(name string, local bool, command func(port int, socket string) []string, file string) (*contender, error) {
	port, err := ports.Free()
	if err != nil {
		return nil, err
	}
	uri := fmt.Sprintf("nbd://127.0.0.1:%d/v", port)
	if local {
		uri = "nbd+unix:///v?socket=" + c.socket(name)
	}
	args := command(port, c.socket(name))
	process := exec.Command(args[0], args[1:]...)
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := process.Start(); err != nil {
		return nil, err
	}
	p := &contender{name: name, uri: uri, parts: []part{{name, process.Process.Pid}}}
	p.stop = func() error {
		_ = process.Process.Signal(syscall.SIGTERM)
		_ = process.Wait()
		return os.RemoveAll(file)
	}
	return p, p.await()
}

// await waits until the server answers.
func (c *contender) await() error {
	err := eventually.Within(context.Background(), 10*time.Second, 20*time.Millisecond, func(context.Context) error {
		conn, _, err := nbd.Dial(c.uri)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err != nil {
		return errors.Join(err, c.stop())
	}
	return nil
}

// fill writes the whole volume once, so that reads find data and writes need no new space.
func (c *contender) fill() error {
	if c.blank {
		return nil
	}
	if strings.HasPrefix(c.uri, "iscsi://") {
		return c.fillISCSI()
	}
	const step = 1 << 20
	data := make([]byte, step)
	for i := range data {
		data[i] = byte(i * 131)
	}
	if path, isFile := strings.CutPrefix(c.uri, fileScheme); isFile {
		return fillFile(path, data)
	}
	client, err := nbd.Connect(c.uri)
	if err != nil {
		return err
	}
	defer client.Close()
	for at := int64(0); at < min(client.Size, volumeSize); at += step {
		if err := client.Write(data, at); err != nil {
			return fmt.Errorf("fill %s: %w", c.name, err)
		}
	}
	return client.Flush()
}
