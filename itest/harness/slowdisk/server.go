package slowdisk

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	serverArgument = "serve-slow-disk"
	imageName      = "image"
	mountName      = "mnt"
	// releaseTimeout is how long the server waits for the last user of the unmounted file system.
	releaseTimeout = 30 * time.Second
)

// The commands from the parent, one on each line.
const (
	commandSlow    = "slow"
	commandFast    = "fast"
	commandHold    = "hold"
	commandRelease = "release"
)

// IsServer reports whether New started this process. If so, it must call Serve and exit.
func IsServer() bool { return len(os.Args) == 2 && os.Args[1] == serverArgument }

// Serve serves a disk until the parent closes it, and returns the exit code.
func Serve() int {
	signal.Ignore(syscall.SIGPIPE) // The parent may have died.
	if err := serve(); err != nil {
		fmt.Fprintln(os.Stderr, "slow disk:", err)
		return 1
	}
	return 0
}

// serve leaves all I/O on the disk to subprocesses, for the reason given in the package comment.
func serve() (err error) {
	dir, err := os.MkdirTemp("", "slowdisk")
	if err != nil {
		return err
	}
	image, mount := filepath.Join(dir, imageName), filepath.Join(dir, mountName)
	remove := sync.OnceValue(func() error { return errors.Join(os.Remove(image), os.Remove(mount), os.Remove(dir)) })
	defer func() { err = errors.Join(err, remove()) }()
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Mkdir(mount, 0o700)); err != nil {
		return err
	}
	file, err := mountImage(image)
	if err != nil {
		return err
	}
	// After this, only the file system holds the loop device, and only that holds the image.
	if err := errors.Join(makeFileSystem(image, mount), unix.Unmount(image, unix.MNT_DETACH)); err != nil {
		return err
	}
	fmt.Println(dir)
	err = obey(file.drive, mount)
	file.drive.slow.Store(false)
	_, _ = run("fsfreeze", "--unfreeze", mount) // This fails if the file system is not frozen.
	_, unmountErr := run("umount", "--lazy", mount)
	_ = remove() // This also detaches the copies in mount namespaces that other tests have created.
	select {
	case fileErr := <-file.ended:
		return errors.Join(err, unmountErr, fileErr)
	case <-time.After(releaseTimeout):
		return errors.Join(err, unmountErr, errors.New("the file system is still in use"))
	}
}

func makeFileSystem(image, mount string) error {
	device, err := run("losetup", "--find", "--show", "--direct-io=on", image)
	if err != nil {
		return err
	}
	// The image reads as zeros, so nothing has to be initialized, now or in the background.
	_, err = run("mkfs.ext4", "-q", "-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1", device)
	if err == nil {
		_, err = run("mount", "-o", "noinit_itable", device, mount)
	}
	_, detachErr := run("losetup", "--detach", device) // The kernel defers this until the device is unmounted.
	return errors.Join(err, detachErr)
}

// obey executes the parent's commands until the input ends or a command fails.
func obey(d *drive, mount string) (err error) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); fmt.Println("ok") {
		switch command := lines.Text(); command {
		case commandSlow, commandFast:
			d.slow.Store(command == commandSlow)
		case commandHold:
			_, err = run("fsfreeze", "--freeze", mount)
		case commandRelease:
			_, err = run("fsfreeze", "--unfreeze", mount)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func run(program string, args ...string) (string, error) {
	out, err := exec.Command(program, args...).CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, text)
	}
	return text, nil
}
