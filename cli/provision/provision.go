// Package provision plans the steps that turn a device or a directory into a server's directory,
// for init, join and the disk commands.
//
// # DESIGN
//
// Invariant: a device is formatted only if it is empty, or the user has consented and the Guard has
// found nothing on it that a cluster may need. That is checked when the plan is made, and again
// under the claim that formats it. The Guard also precedes the first mount of a disk with servers.
//
// Invariant: a disk is in disks.list before its partition loses the name that marks it unfinished.
// So after a crash it is empty, unfinished or listed, and repeating the command continues with it.
// A listed disk that is finished is never formatted, even with --erase.
//
// Invariant: a host records itself on a file system before it mounts it (drive.Owner). It mounts
// another owner's only through the Guard, so a stale line in disks.list cannot mount a disk twice.
//
// Planning needs the cluster and the disk key only if a disk may hold a server (NeedsCluster).
//
// # Format
//
// /etc/pstorage/disks.list has a line "CLUSTER UUID MOUNT-POINT" for each disk. The generator gives
// each a unit. Unlike an entry of /etc/fstab, the unit can wait for a key, and needs no udev. If
// the file MOUNT-POINT.luks exists, it takes the place of the disk.
package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"pstorage/admin/attr"
	"pstorage/cli/cmdutil"
	"pstorage/cli/plan"
	"pstorage/cs"
	"pstorage/cs/drive"
	"pstorage/cs/smart"
)

// Role is what a disk is for. Its value names the server's directory on the disk.
type Role string

// The roles of disks.
const (
	ChunkServer Role = "cs"
	Metadata    Role = "mds"
)

// Options say how disks are prepared.
type Options struct {
	Erase      bool     // consent to destroy the data on a device
	Abandon    []string // as in Guard; it implies Erase for the disks that it names
	TakeOver   bool     // as in Guard
	NoCluster  bool     // as in Guard
	Encrypt    bool     // implied if the host has a disk key
	KeyFile    string
	KeyCommand string
	Tier       string // empty: 0
	Filesystem string // empty: ext4
	// Journal is the directory below which each new chunk server gets a write journal of JournalSize
	// MiB; empty: none.
	Journal     string
	JournalSize int64
	// NewKey has KeySteps create the cluster's key, and export it to KeyFile, unless that exists.
	NewKey bool

	released     string   // as in Guard
	resumed      []string // directories of servers on disks that are not mounted yet
	journalDisks []string // targets with the journals of other targets' servers
}

func (o Options) guard(env *cmdutil.Env) Guard {
	return Guard{Env: env, Abandon: o.Abandon, TakeOver: o.TakeOver, NoCluster: o.NoCluster, released: o.released}
}

// AddAbandonFlag adds the flag for Guard.Abandon to a command.
func AddAbandonFlag(cmd *cobra.Command, ids *[]string) {
	cmd.Flags().StringArrayVar(ids, "abandon", nil, "destroy the data of the cluster, server or volume with the `ID` that a refusal has named")
}

// AddTakeOverFlag adds the flag for Guard.TakeOver to a command.
func AddTakeOverFlag(cmd *cobra.Command, takeOver *bool) {
	cmd.Flags().BoolVar(takeOver, "take-over", false, "mount a disk that its last host did not unmount, and can no longer reach")
}

// AddFlags adds the flags of the options to a command.
func (o *Options) AddFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&o.Erase, "erase", false, "allow formatting a device that contains data")
	AddAbandonFlag(cmd, &o.Abandon)
	flags.BoolVar(&o.Encrypt, "encrypt", false, "encrypt new disks with LUKS2 (default if this host has a disk key)")
	flags.StringVar(&o.KeyFile, "disk-key", "", "`FILE` with the exported disk key, or - for standard input")
	flags.StringVar(&o.KeyCommand, "disk-key-command", "", "shell `COMMAND` that prints the disk key at each boot")
	flags.StringVar(&o.Tier, "tier", "", "storage `TIER` of new chunk servers, from 0 (default) to 3")
	flags.StringVar(&o.Filesystem, "filesystem", "ext4", "file system `TYPE`: ext4 or xfs")
}

// AddJournalFlags adds the flags for the write journals of new chunk servers.
func (o *Options) AddJournalFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.Journal, "journal", "", "create a write journal in a new directory below `DIR`, on an SSD")
	cmd.Flags().Int64Var(&o.JournalSize, "journal-size", 0, "journal `SIZE` in MiB")
}

// checkJournal refuses a journal before the disk is formatted.
func (o *Options) checkJournal(ctx context.Context, env *cmdutil.Env) error {
	switch {
	case (o.Journal == "") != (o.JournalSize == 0):
		return cmdutil.Usagef("specify both --journal and --journal-size")
	case o.Journal == "":
		return nil
	case !cmdutil.IsDir(o.Journal):
		return cmdutil.Usagef("%s is not a directory; mount the SSD first", o.Journal)
	case o.Encrypt && !IsEncrypted(env, o.Journal):
		return cmdutil.Usagef(`%s is not on an encrypted file system; prepare its disk with "pstorage prepare-drive --encrypt"`, o.Journal)
	}
	return cmp.Or(checkVisible(ctx, env, o.Journal), checkMounted(env, o.Journal), checkOutsideStores(o.Journal),
		cmdutil.Coded(cmdutil.ExitUsage, cs.CheckJournalSize(min(o.JournalSize, 1<<40)<<20)))
}

// complete checks the options, and fills in their defaults.
func (o *Options) complete(env *cmdutil.Env) error {
	if err := env.NeedCluster(); err != nil {
		return err
	}
	o.Tier, o.Filesystem = cmp.Or(o.Tier, "0"), cmp.Or(o.Filesystem, "ext4")
	o.Encrypt = o.Encrypt || o.KeyFile != "" || o.KeyCommand != "" || HasKey(env)
	_, err := attr.ParseTier(o.Tier)
	return cmdutil.Coded(cmdutil.ExitUsage, errors.Join(err, drive.CheckFilesystem(o.Filesystem)))
}

// Steps returns the directory of the server on a device or in a directory, and the steps that are
// missing. For Metadata they end with a mounted disk. For ChunkServer they end with an active
// server, or without systemd with one that has yet to be started.
func Steps(ctx context.Context, env *cmdutil.Env, target string, role Role, o Options) (dir string, steps plan.Plan, err error) {
	all, err := PlanTargets(ctx, env, []string{target}, role, &o)
	if err != nil {
		return "", nil, err
	}
	switch t := all[0]; {
	case role == Metadata && IsDevice(target):
		return filepath.Join(t.Mount, string(role)), t.Steps, nil
	case role == Metadata:
		return t.Mount, nil, nil
	case len(t.Servers) != 1:
		return "", nil, Refusef(`%s has other servers or write journals; specify another disk`, target)
	default:
		server, err := ServerSteps(ctx, env, t.Servers[0], o)
		return t.Servers[0], append(t.Steps, server...), err
	}
}

// IsEncrypted reports whether a directory, which need not exist yet, is encrypted at rest.
func IsEncrypted(env *cmdutil.Env, dir string) bool {
	dir, _ = filepath.Abs(dir) // then it is the root
	return smart.Encryption(existing(dir), smart.DeclaredFile(env.Root())) != smart.Plain
}

// existing returns an absolute path, or its nearest ancestor that exists.
func existing(path string) string {
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if _, err := os.Stat(path); err == nil {
			break
		}
	}
	return path
}

// Rotational reports whether a device, or a disk below a directory, is a hard disk.
func Rotational(target string) bool {
	path, _ := filepath.Abs(target)
	_, disks := smart.Below(existing(path))
	return slices.ContainsFunc(disks, func(name string) bool { return drive.Disk(name).Rotational() })
}

// Explain gives the errors of package drive their exit codes.
func Explain(err error) error {
	switch {
	case errors.Is(err, drive.ErrNoDisk), errors.Is(err, drive.ErrUnfit):
		return cmdutil.Coded(cmdutil.ExitUsage, err)
	case errors.Is(err, drive.ErrInUse), errors.Is(err, drive.ErrNotOwned):
		return cmdutil.Coded(cmdutil.ExitRefused, err)
	case errors.Is(err, os.ErrPermission) && os.Geteuid() != 0:
		return fmt.Errorf("%w; run this command as root", err)
	}
	return err
}

// Refusef formats an error about something that is in use, or needs consent.
func Refusef(format string, args ...any) error {
	return cmdutil.Coded(cmdutil.ExitRefused, fmt.Errorf(format, args...))
}
