package trial

import (
	"flag"
	"fmt"
	"path/filepath"
	"time"

	"pstorage/admin/csi/datapath"
	"pstorage/admin/size"
)

// Env holds the options of a run, and the directory of the current trial.
type Env struct {
	Binary  string
	Dir     string
	Plain   bool
	Crashes int
	Bytes   int64 // for fio
	Copied  int64 // for copies
	Seed    uint64

	Cuts int // of the guest's power

	Written, Recovered int64 // bytes, for resync and recovery
	Away               time.Duration
	Spaced             int64 // bytes that space writes, and then has freed

	MDS       int // number of metadata servers in clusters with faults
	FaultTime time.Duration
	FaultHold time.Duration
	Kinds     string
	Journal   int // size of write journals in MB

	Cycles    int // number of logins
	AbuseTime time.Duration
	Raced     string // the program with the race detector; empty: build it

	Moves, Rounds int // of the trial failover

	Mount  MountFlags
	CSI    csiFlags
	Backup backupFlags

	Pictures string // folder for those of the web console

	ProxmoxSources string // directories with the modules of Proxmox VE, separated by commas

	KubernetesPrograms string // directory with Kubernetes, containerd and the CSI sidecars

	Debian string // releases of Debian whose kernels the guests have, separated by commas
}

// backupFlags are the sizes of the backup trials.
type backupFlags struct {
	SpeedSize, FaultsSize int64
	Count, Scale          int
}

// csiFlags are the flags of the CSI trials.
type csiFlags struct{ Device, Sanity string }

// MountFlags are the flags of the trials of mounts.
type MountFlags struct {
	Time       time.Duration
	Cores      float64
	Pjdfstest  string
	Migrations int
}

func (f *backupFlags) add() {
	sizeFlag(&f.SpeedSize, "backup-size", 4<<30, "`SIZE` of the volume in backup-speed")
	sizeFlag(&f.FaultsSize, "backup-faults-size", 20<<20, "`SIZE` of the volumes in backup-faults")
	flag.IntVar(&f.Count, "backups", 1000, "`NUMBER` of the backup whose requests backup-speed compares with the 10th")
	flag.IntVar(&f.Scale, "pgbench-scale", 20, "scale `FACTOR` of the database in backup-postgres")
}

func (f *csiFlags) add() {
	flag.StringVar(&f.Device, "csi-device", datapath.Loop, "`KIND` of block devices in the CSI trials: nbd or loop")
	flag.StringVar(&f.Sanity, "csi-sanity", "", "the `PROGRAM` csi-sanity (default: build it)")
}

func (f *MountFlags) add() {
	flag.DurationVar(&f.Time, "posix", time.Hour, "how long the trial mount-posix lasts")
	flag.Float64Var(&f.Cores, "cores", 0, "processor `CORES` that the trial mount-posix may use on average; 0: all")
	flag.StringVar(&f.Pjdfstest, "pjdfstest", "", "`FOLDER` in which pjdfstest was built (default: that of the program in PATH)")
	flag.IntVar(&f.Migrations, "migrations", 10, "live migrations in each trial that migrates a guest")
}

func sizeFlag(to *int64, name string, value int64, usage string) {
	*to = value
	flag.Func(name, fmt.Sprintf("%s (default %s)", usage, size.Format(uint64(value))), func(text string) error {
		bytes, err := size.Parse(text)
		*to = int64(bytes)
		return err
	})
}

func (e *Env) complete(sizes map[*int64]string) (err error) {
	for to, text := range sizes {
		bytes, err := size.Parse(text)
		if err != nil {
			return err
		}
		*to = int64(bytes)
	}
	e.Binary, err = filepath.Abs(e.Binary)
	return err
}

// ParseFlags defines the options of the trials, and parses the command line.
func (e *Env) ParseFlags() error {
	fio := flag.String("fio", "4G", "bytes that each fio run writes and reads")
	copied := flag.String("copy", "1G", "bytes that are copied")
	flag.StringVar(&e.Binary, "binary", "bin/pstorage", "the program to judge")
	flag.IntVar(&e.Crashes, "crashes", 20, "rounds of the crash loop")
	flag.IntVar(&e.MDS, "mds", 3, "metadata servers of the cluster that faults are done to")
	flag.DurationVar(&e.FaultTime, "faults", 2*time.Minute, "how long faults are done, one every 10 s")
	flag.DurationVar(&e.FaultHold, "hold", 6500*time.Millisecond, "how long each fault lasts (a chunk server may be silent for some 5 s)")
	flag.StringVar(&e.Kinds, "kinds", "", "`REGEX` that selects the faults, events or scenarios of faults, alarms, failover, proxmox, mirror-faults and backup-*")
	flag.BoolVar(&e.Plain, "plain", false, "do faults to a cluster in which nobody has to prove who they are, and nothing is encrypted")
	flag.IntVar(&e.Moves, "moves", 100, "planned moves in the trial failover")
	flag.IntVar(&e.Rounds, "rounds", 3, "how often each event of the trial failover happens")
	flag.IntVar(&e.Cuts, "cuts", 20, "power cuts")
	flag.IntVar(&e.Journal, "journal", 0, "`MB` of each chunk server's write journal in faults, resync and recovery; 0: none")
	written := flag.String("written", "64M", "bytes written while a chunk server is away")
	flag.DurationVar(&e.Away, "away", time.Minute, "how long it is away")
	spaced := flag.String("space", "2G", "bytes written in the trial space")
	recovered := flag.String("recovered", "4G", "bytes that are recovered")
	flag.IntVar(&e.Cycles, "logins", 10_000, "logins of the trial logins")
	flag.DurationVar(&e.AbuseTime, "abuse", 10*time.Minute, "how long the trial abuse lasts")
	flag.StringVar(&e.Raced, "raced", "", "the program built with the race detector, for logins and abuse (default: build it, which needs a C compiler)")
	flag.StringVar(&e.Debian, "debian", "bullseye,bookworm,trixie",
		"`RELEASES` of Debian whose kernels the guest trials run on, one after the other (see itest/acceptance/guest/vm)")
	flag.StringVar(&e.ProxmoxSources, "proxmox", "", "`DIRS` for the trial proxmox, separated by commas, each with lib/PVE and bin/pvesm of a Proxmox VE version")
	flag.StringVar(&e.KubernetesPrograms, "kubernetes", "", "`DIR` with the programs for the Kubernetes trials (see docs/internals/acceptance.md)")
	flag.StringVar(&e.Pictures, "pictures", "", "`DIR` for pictures of the web console (default: none are taken)")
	flag.Uint64Var(&e.Seed, "seed", uint64(time.Now().UnixNano()), "of what is random")
	e.Mount.add()
	e.CSI.add()
	e.Backup.add()
	flag.Parse()
	return e.complete(map[*int64]string{&e.Bytes: *fio, &e.Copied: *copied, &e.Written: *written, &e.Recovered: *recovered, &e.Spaced: *spaced})
}
