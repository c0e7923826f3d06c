// Command acceptance runs the trials that take too long for continuous integration: everything that
// can happen to a user's data, in full size. It prints one line for each trial.
//
//	go run ./itest/acceptance [-only REGEX] [-binary bin/pstorage] [-crashes 20] [-fio 4G] [-faults 2m]
//
// Limits on stalls are checked here, not in tests, as they depend on the machine.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"pstorage/admin/size"
	"pstorage/itest/harness/workload"
)

// runner is one run of the program.
type runner struct {
	binary  string
	dir     string
	plain   bool
	crashes int
	bytes   int64 // for fio
	copied  int64 // for copies
	seed    uint64

	cuts int // of the guest's power

	written, recovered int64 // bytes, for resync and recovery
	away               time.Duration
	spaced             int64 // bytes that space writes, and then has freed

	mds       int // number of metadata servers in clusters with faults
	faultTime time.Duration
	faultHold time.Duration
	kinds     string
	journal   int // size of write journals in MB

	cycles    int // number of logins
	abuseTime time.Duration
	raced     string // the program with the race detector; empty: build it

	moves, rounds int // of the trial failover

	mount  mountFlags
	csi    csiFlags
	backup backupFlags

	pictures string // folder for those of the web console

	proxmoxSources string // directories with the modules of Proxmox VE, separated by commas

	kubernetesPrograms string // directory with Kubernetes, containerd and the CSI sidecars

	debian string // releases of Debian whose kernels the guests have, separated by commas
}

// trial is one acceptance trial. The text that it returns is printed after its name.
type trial struct {
	name string
	run  func(*runner, context.Context) (string, error)
}

var trials = []trial{
	{"copy", (*runner).copy},
	{"fio", (*runner).fio},
	{"fio-kill", (*runner).fioKill},
	{"crash", (*runner).crash},
	{"faults", (*runner).faults},
	{"failover", (*runner).failover},
	{"alarms", (*runner).alarms},
	{"console-newcomer", (*runner).consoleNewcomer},
	{"console-states", (*runner).consoleStates},
	{"console-scale", (*runner).consoleScale},
	{"power", (*runner).power},
	{"resync", (*runner).resync},
	{"recovery", (*runner).recovery},
	{"durable", (*runner).durable},
	{"snapshots", (*runner).snapshots},
	{"snapshot-reads", (*runner).snapshotReads},
	{"snapshot-clones", (*runner).snapshotClones},
	{"snapshot-backup", (*runner).snapshotBackup},
	{"backup-postgres", (*runner).backupPostgres},
	{"backup-speed", (*runner).backupSpeed},
	{"backup-faults", (*runner).backupFaults},
	{"backup-schedules", (*runner).backupSchedules},
	{"mirror", (*runner).mirror},
	{"mirror-faults", (*runner).mirrorFaults},
	{"clone-guests", (*runner).cloneGuests},
	{"lists", (*runner).lists},
	{"api-creations", (*runner).apiCreate},
	{"api-lists", (*runner).apiLists},
	{"api-client", (*runner).apiClient},
	{"limits", (*runner).limits},
	{"limits-mount", (*runner).limitsMount},
	{"limits-cost", (*runner).limitsCost},
	{"limits-backlog", (*runner).limitsBacklog},
	{"conformance", (*runner).conformance},
	{"guest-iscsi", (*runner).guestISCSI},
	{"guest-nbd", (*runner).guestNBD},
	{"guest-lun", (*runner).guestLUN},
	{"logins", (*runner).logins},
	{"abuse", (*runner).abuse},
	{"guest-multipath", (*runner).guestMultipath},
	{"guest-reservations", (*runner).guestReservations},
	{"guest-failover", (*runner).guestFailover},
	{"guest-failover-multipath", (*runner).guestFailoverMultipath},
	{"guest-failover-reservations", (*runner).guestFailoverReservations},
	{"guest-failover-mount", (*runner).guestFailoverMount},
	{"guest-map", (*runner).guestMap},
	{"cache", (*runner).readCache},
	{"guest-map-cache", (*runner).guestMapCache},
	{"space", (*runner).space},
	{"hwflush", (*runner).hwflush},
	{"hotplug", (*runner).hotplug},
	{"guest-ploop", (*runner).guestPloop},
	{"ploop-nfs", (*runner).ploopNFS},
	{"ploop-nfs-moved", (*runner).ploopNFSMoved},
	{"ploop-fio", (*runner).ploopFio},
	{"ploop-power", (*runner).ploopPower},
	{"ploop-libvirt", (*runner).ploopLibvirt},
	{"mount-posix", (*runner).mountPOSIX},
	{"mount-migration", (*runner).mountMigration},
	{"mount-libvirt", (*runner).mountLibvirt},
	{"live-migration", (*runner).liveMigration},
	{"libvirt-migration", (*runner).libvirtMigration},
	{"frozen-host", (*runner).frozenHost},
	{"guest-mount", (*runner).guestMount},
	{"proxmox", (*runner).proxmox},
	{"proxmox-kernel", (*runner).proxmoxKernel},
	{"csi-sanity", (*runner).csiSanity},
	{"csi-nodes", (*runner).csiNodes},
	{"csi-full", (*runner).csiFull},
	{"guest-csi", (*runner).guestCSI},
	{"kubernetes", (*runner).kubernetes},
	{"kubernetes-guest", (*runner).kubernetesGuest},
	{"packages-deb", packagesDeb},
	{"packages-rpm", packagesRPM},
	{"packages-release", packagesRelease},
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == workload.LockstepProgram {
		if err := workload.ServeLockstep(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, "judge:", err)
			os.Exit(1)
		}
		return
	}
	os.Exit(run())
}

func run() int {
	j := &runner{}
	only := flag.String("only", "", "trials whose name this `REGEX` matches")
	fio := flag.String("fio", "4G", "bytes that each fio run writes and reads")
	copied := flag.String("copy", "1G", "bytes that are copied")
	flag.StringVar(&j.binary, "binary", "bin/pstorage", "the program to judge")
	flag.IntVar(&j.crashes, "crashes", 20, "rounds of the crash loop")
	flag.IntVar(&j.mds, "mds", 3, "metadata servers of the cluster that faults are done to")
	flag.DurationVar(&j.faultTime, "faults", 2*time.Minute, "how long faults are done, one every 10 s")
	flag.DurationVar(&j.faultHold, "hold", 6500*time.Millisecond, "how long each fault lasts (a chunk server may be silent for some 5 s)")
	flag.StringVar(&j.kinds, "kinds", "", "`REGEX` that selects the faults, events or scenarios of faults, alarms, failover, proxmox, mirror-faults and backup-*")
	flag.BoolVar(&j.plain, "plain", false, "do faults to a cluster in which nobody has to prove who they are, and nothing is encrypted")
	flag.IntVar(&j.moves, "moves", 100, "planned moves in the trial failover")
	flag.IntVar(&j.rounds, "rounds", 3, "how often each event of the trial failover happens")
	flag.IntVar(&j.cuts, "cuts", 20, "power cuts")
	flag.IntVar(&j.journal, "journal", 0, "`MB` of each chunk server's write journal in faults, resync and recovery; 0: none")
	written := flag.String("written", "64M", "bytes written while a chunk server is away")
	flag.DurationVar(&j.away, "away", time.Minute, "how long it is away")
	spaced := flag.String("space", "2G", "bytes written in the trial space")
	recovered := flag.String("recovered", "4G", "bytes that are recovered")
	flag.IntVar(&j.cycles, "logins", 10_000, "logins of the trial logins")
	flag.DurationVar(&j.abuseTime, "abuse", 10*time.Minute, "how long the trial abuse lasts")
	flag.StringVar(&j.raced, "raced", "", "the program built with the race detector, for logins and abuse (default: build it, which needs a C compiler)")
	flag.StringVar(&j.debian, "debian", "bullseye,bookworm,trixie",
		"`RELEASES` of Debian whose kernels the guest trials run on, one after the other (see itest/acceptance/guest/vm)")
	flag.StringVar(&j.proxmoxSources, "proxmox", "", "`DIRS` for the trial proxmox, separated by commas, each with lib/PVE and bin/pvesm of a Proxmox VE version")
	flag.StringVar(&j.kubernetesPrograms, "kubernetes", "", "`DIR` with the programs for the Kubernetes trials (see docs/internals/testing.md)")
	flag.StringVar(&j.pictures, "pictures", "", "`DIR` for pictures of the web console (default: none are taken)")
	flag.Uint64Var(&j.seed, "seed", uint64(time.Now().UnixNano()), "of what is random")
	j.mount.add()
	j.csi.add()
	j.backup.add()
	flag.Parse()
	if err := j.complete(map[*int64]string{&j.bytes: *fio, &j.copied: *copied, &j.written: *written, &j.recovered: *recovered, &j.spaced: *spaced}); err != nil {
		fmt.Fprintln(os.Stderr, "judge:", err)
		return 2
	}
	match, err := regexp.Compile(*only)
	if err != nil {
		fmt.Fprintln(os.Stderr, "judge:", err)
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	fmt.Printf("seed %d\n", j.seed)
	code := 0
	for _, t := range trials {
		for _, t := range t.onReleases(strings.Split(j.debian, ",")) {
			if match.MatchString(t.name) && ctx.Err() == nil && !j.try(ctx, t) {
				code = 1
			}
		}
	}
	return code
}

func (j *runner) complete(sizes map[*int64]string) (err error) {
	for to, text := range sizes {
		bytes, err := size.Parse(text)
		if err != nil {
			return err
		}
		*to = int64(bytes)
	}
	j.binary, err = filepath.Abs(j.binary)
	return err
}

// tooSlow is the error of a trial that found no fault but was too slow. Its folder, which has
// gigabytes, is not kept, as it explains nothing.
type tooSlow struct{ error }

// justSlow reports whether an error consists only of tooSlow errors.
func justSlow(err error) bool {
	if all, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(all.Unwrap(), func(e error) bool { return !justSlow(e) })
	}
	_, slow := err.(tooSlow)
	return slow
}

// try runs one trial in a folder of its own. It keeps the folder if the trial has found a fault.
func (j *runner) try(ctx context.Context, t trial) bool {
	dir, err := os.MkdirTemp("", "pstorage-judge-"+t.name+"-")
	if err != nil {
		fmt.Println("FAIL", t.name, err)
		return false
	}
	began := time.Now()
	j.dir = dir
	said, err := t.run(j, ctx)
	took := time.Since(began).Round(time.Second)
	if err != nil && !justSlow(err) {
		fmt.Printf("FAIL  %-12s %v: %v\n      logs are in %s\n", t.name, took, err, dir)
		return false
	}
	_ = os.RemoveAll(dir)
	if err != nil {
		fmt.Printf("FAIL  %-12s %v: %v\n", t.name, took, err)
		return false
	}
	fmt.Printf("ok    %-12s %v: %s\n", t.name, took, said)
	return true
}
