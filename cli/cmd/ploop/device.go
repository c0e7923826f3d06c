package ploop

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"pstorage/target/loop"
	"pstorage/target/nbd/attach"
)

// driverVariable is the environment variable that chooses the kernel's driver: nbd or loop.
const driverVariable = "PSTORAGE_PLOOP_DRIVER"

// devicePath matches the devices that a disk can be, and has their driver's name.
var devicePath = regexp.MustCompile(`^/dev/(nbd|loop)\d+$`)

// attachment says how a disk is attached.
type attachment struct {
	device  string // the one that is wanted; empty: any
	passing bool   // until its last user goes
	write   bool   // the caller writes to the device
}

// attach makes a ploop disk a device of this host. The caller closes the device, and with that ends
// a passing one that nobody else uses.
func (c *command) attach(ctx context.Context, s source, a attachment) (*record, *os.File, error) {
	host, err := c.chooseDriver(a.device)
	if err != nil {
		return nil, nil, err
	}
	r, err := c.newRecord(s)
	if err != nil {
		return nil, nil, err
	}
	var device *os.File
	if host != nil {
		device, err = r.attachNBD(ctx, host, a)
	} else {
		device, err = r.attachLoop(ctx, a)
	}
	if err == nil {
		r.Device = device.Name()
		if err = r.save(); err == nil {
			return r, device, nil
		}
		err = errors.Join(err, r.detach(device), device.Close())
	}
	if r.Server != 0 { // it ends now, and until then the images are in use
		return nil, nil, errors.Join(err, r.ended(context.WithoutCancel(ctx)))
	}
	return nil, nil, errors.Join(err, os.RemoveAll(r.folder))
}

// chooseDriver returns the kernel's NBD client, or nil if a loop device is to be used.
func (c *command) chooseDriver(device string) (*attach.Host, error) {
	driver := c.env(driverVariable)
	if device != "" {
		named := devicePath.FindStringSubmatch(device)
		if named == nil {
			return nil, usagef("invalid device %s: must be /dev/nbdN or /dev/loopN", device)
		}
		driver = named[1]
	}
	switch driver {
	case "loop":
		return nil, nil
	case "", "nbd":
		host, err := nbdHost()
		if driver == "" && errors.Is(err, attach.ErrNoModule) {
			return nil, nil
		}
		return host, coded(exitDevice, err)
	}
	return nil, usagef("invalid %s=%s: must be nbd or loop", driverVariable, driver)
}

func nbdHost() (*attach.Host, error) {
	kernel, err := attach.LoadNetlink()
	if err != nil {
		return nil, err
	}
	return &attach.Host{Kernel: kernel, Sysfs: attach.DefaultSysfs, Dev: attach.DefaultDev}, nil
}

// attachLoop starts the server, and makes a loop device of the file that it shows.
func (r *record) attachLoop(ctx context.Context, a attachment) (*os.File, error) {
	for node, module := range map[string]string{"/dev/loop-control": "loop", "/dev/fuse": "fuse"} {
		if _, err := os.Stat(node); err != nil {
			_ = exec.CommandContext(ctx, "modprobe", module).Run() // if it fails, opening the node says what is missing
		}
	}
	dir := filepath.Join(r.folder, mountPoint)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	if err := r.start(ctx, nil); err != nil {
		return nil, err
	}
	device, err := loop.Attach(dir, loop.Options{ReadOnly: r.ReadOnly, Passing: a.passing, Device: a.device})
	if err != nil {
		return nil, coded(exitDevice, errors.Join(err, unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)))
	}
	r.Connection = device.Connection
	return device.File, nil
}

// attachNBD starts the server, and connects the kernel's NBD client with it.
func (r *record) attachNBD(ctx context.Context, host *attach.Host, a attachment) (*os.File, error) {
	kernelEnd, serverEnd, err := attach.SocketPair()
	if err != nil {
		return nil, err
	}
	defer kernelEnd.Close()
	if err := errors.Join(r.start(ctx, serverEnd), serverEnd.Close()); err != nil {
		return nil, err
	}
	local, err := host.ConnectLocal(ctx, kernelEnd, "ploop:"+filepath.Base(r.folder), a.device)
	if err != nil {
		return nil, coded(exitDevice, err)
	}
	r.NBD = &local
	device, err := r.openNBD(host, kernelEnd, a)
	if err != nil {
		return nil, coded(exitDevice, errors.Join(err, host.Kernel.Disconnect(local.Index)))
	}
	return device, nil
}

// openNBD has a new device watched, and opens it.
func (r *record) openNBD(host *attach.Host, kernelEnd *os.File, a attachment) (*os.File, error) {
	if err := r.startWatch(kernelEnd); err != nil {
		return nil, err
	}
	mode := os.O_RDONLY // when a writer closes a disk, udev removes its partitions for a moment
	if a.write {
		mode = os.O_RDWR
	}
	device, err := os.OpenFile(host.Path(*r.NBD), mode, 0)
	if err != nil || !a.passing {
		return device, err
	}
	// Not before it is open here: udev looks at a new device, and would be its last user.
	if err := host.EndWithLastUser(*r.NBD); err != nil {
		return nil, errors.Join(err, device.Close())
	}
	return device, nil
}

func (r *record) startWatch(kernelEnd *os.File) error {
	local, err := json.Marshal(r.NBD)
	if err != nil {
		return err
	}
	watch, log, err := r.background(kernelEnd, "watch", string(local))
	if err != nil {
		return err
	}
	defer log.Close()
	if err := watch.Start(); err != nil {
		return err
	}
	return watch.Process.Release()
}

// watchCommand is the process that ends an NBD device whose server has died. Only attach starts it.
func (c *command) watchCommand() *cobra.Command {
	return &cobra.Command{
		Use: "watch DEVICE", Hidden: true, Args: arguments("DEVICE"),
		RunE: func(_ *cobra.Command, args []string) error {
			var local attach.Local
			if err := json.Unmarshal([]byte(args[0]), &local); err != nil {
				return coded(exitParameter, err)
			}
			host, err := nbdHost()
			if err != nil {
				return err
			}
			return host.Watch(local, inherited())
		},
	}
}

// attached reports whether the disk still is a device.
func (r *record) attached() bool {
	if r.NBD != nil {
		return (&attach.Host{Sysfs: attach.DefaultSysfs}).Exists(*r.NBD)
	}
	_, err := os.Stat(filepath.Join(attach.DefaultSysfs, filepath.Base(r.Device), "loop"))
	return err == nil
}

// detach has the device end with its last user.
func (r *record) detach(device *os.File) error {
	if r.NBD == nil {
		return loop.Detach(device)
	}
	host, err := nbdHost()
	if err != nil {
		return err
	}
	return host.EndWithLastUser(*r.NBD)
}

// grown tells the kernel the new size of the disk, in bytes.
func (r *record) grown(device *os.File, size int64) error {
	if r.NBD == nil {
		return loop.Grown(device)
	}
	host, err := nbdHost()
	if err != nil {
		return err
	}
	return host.Grow(*r.NBD, size)
}
