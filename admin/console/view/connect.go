package view

import (
	"net"
	"regexp"
	"strings"

	"pstorage/admin/console/action"
)

// Client is a kind of system that attaches volumes.
type Client struct {
	ID, Name   string
	NBD, ISCSI bool // what it speaks
	Steps      func(Way) []Instruction
}

// Instruction is a step of attaching a volume.
type Instruction struct{ Say, Commands string }

// Clients lists the systems that there are instructions for.
var Clients = []Client{
	{"qemu", "QEMU", true, true, qemu},
	{"nbd", "Linux, NBD", true, false, linuxNBD},
	{"iscsi", "Linux, iSCSI", false, true, linuxISCSI},
	{"proxmox", "Proxmox", false, true, proxmox},
	{"esxi", "VMware ESXi", false, true, esxi},
	{"windows", "Windows", false, true, windows},
}

// Words that the reader has to replace. The cluster never gives a CHAP password away.
const password, targetPassword = "PASSWORD", "TARGET_PASSWORD"

// script collects lines for a POSIX shell.
type script []string

func (s *script) add(fixed string, words ...string) {
	*s = append(*s, strings.TrimSpace(fixed+" "+action.Shell(words...)))
}

func (s script) String() string { return strings.Join(s, "\n") }

// qemuOption escapes a value in one of QEMU's lists of options.
func qemuOption(value string) string { return strings.ReplaceAll(value, ",", ",,") }

func qemu(w Way) []Instruction {
	var address, more string
	switch {
	case w.NBD != nil && strings.HasPrefix(w.NBD.Scheme, "nbds"):
		return []Instruction{qemuTLS(w)}
	case w.NBD != nil:
		address = w.NBD.String()
	case w.Spanning:
		return append(linuxISCSI(w), Instruction{"QEMU's own initiator uses one path, which a failover puts on standby. " +
			"Start the guest on the multipath device instead:",
			"qemu-system-x86_64 -accel kvm -accel tcg -m 2G -drive file=/dev/mapper/DEVICE,format=raw,if=virtio,cache=none,discard=unmap"})
	default:
		address = "iscsi://" + w.Addresses[0] + "/" + w.Name + "/" + w.lun()
	}
	var login []string
	if w.NBD == nil && len(w.Allowed) > 0 { // QEMU's default name is not admitted
		login = append(login, "initiator-name="+qemuOption(w.Allowed[0]))
	}
	if w.Account != "" {
		more, login = " -object secret,id=chap,data="+password, append(login, "user="+qemuOption(w.Account), "password-secret=chap")
	}
	if login != nil {
		more += " -iscsi " + action.Shell(strings.Join(login, ","))
	}
	steps := []Instruction{{"Start a guest with the volume as its disk. To install an operating system, add -cdrom and the installer image.",
		"qemu-system-x86_64 -accel kvm -accel tcg -m 2G -drive " + action.Shell("file="+qemuOption(address)+",format=raw,if=virtio,discard=unmap") + more}}
	if login == nil {
		steps = append(steps, Instruction{"To copy a disk image to the volume first, run this command. It overwrites the volume's data.",
			"qemu-img convert -n -O raw disk.qcow2 " + action.Shell(address)})
	}
	return steps
}

func qemuTLS(w Way) Instruction {
	server := "server.type=unix,server.path=" + qemuOption(w.NBD.Query().Get("socket"))
	if w.NBD.Host != "" {
		server = "server.type=inet,server.host=" + qemuOption(w.NBD.Hostname()) + ",server.port=" + w.NBD.Port()
	}
	return Instruction{"Start a guest with the volume as its disk. The client certificates must be in /etc/pki/qemu.",
		"qemu-system-x86_64 -accel kvm -accel tcg -m 2G -object tls-creds-x509,id=tls,endpoint=client,dir=/etc/pki/qemu -drive " +
			action.Shell("driver=nbd,"+server+",export="+qemuOption(w.Name)+",tls-creds=tls,if=virtio,discard=unmap")}
}

func linuxNBD(w Way) []Instruction {
	if strings.HasPrefix(w.NBD.Scheme, "nbds") {
		return []Instruction{{"This front end requires TLS. Run these commands as root in the directory that contains the client certificates:",
			"modprobe nbd\nnbd-client " + action.Shell(w.NBD.Hostname(), w.NBD.Port(), "/dev/nbd0", "-N", w.Name) +
				" -persist -cacertfile ca-cert.pem -certfile client-cert.pem -keyfile client-key.pem"}}
	}
	server, plain := w.NBD.Host, []string{w.NBD.Hostname(), w.NBD.Port()}
	if socket := w.NBD.Query().Get("socket"); socket != "" {
		server, plain = "unix:"+socket, []string{"-unix", socket}
	}
	name := []string{w.Name}
	if strings.HasPrefix(w.Name, "-") {
		name = []string{"--", w.Name}
	}
	return []Instruction{
		{"As root, map the volume to a block device. The command prints the device name, and the device reconnects automatically.",
			"pstorage nbd map --server " + action.Shell(append([]string{server}, name...)...)},
		{"On a host without pstorage, use nbd-client instead:",
			"modprobe nbd\nnbd-client " + action.Shell(append(plain, "/dev/nbd0", "-N", w.Name)...) + " -persist -timeout 30"},
	}
}

// chapSettings returns those of open-iscsi, as pairs.
func chapSettings(w Way) (settings [][2]string) {
	if w.Account != "" {
		settings = [][2]string{{"authmethod", "CHAP"}, {"username", w.Account}, {"password", password}}
	}
	if w.Mutual != "" {
		settings = append(settings, [2]string{"username_in", w.Mutual}, [2]string{"password_in", targetPassword})
	}
	return settings
}

// multipathDevices is the section that the manual recommends for multipath.conf.
const multipathDevices = `devices {
    device {
        vendor "PSTORAGE"
        product "THIN-DISK"
        path_grouping_policy group_by_prio
        prio alua
        hardware_handler "1 alua"
        path_checker tur
        failback immediate
        path_selector "queue-length 0"
        fast_io_fail_tmo 5
        no_path_retry 24
    }
}`

// linuxMultipath returns the step that precedes the login to several paths.
func linuxMultipath(w Way, where string) []Instruction {
	if len(w.Addresses) < 2 {
		return nil
	}
	return []Instruction{{"The target has multiple paths. Install multipath-tools " + where + ", and configure it as root before you log in:",
		"mkdir -p /etc/multipath/conf.d\ncat >/etc/multipath/conf.d/pstorage.conf <<'END'\ndefaults {\n    find_multipaths yes\n}\n" +
			multipathDevices + "\nEND\nmodprobe dm_multipath\nsystemctl restart multipathd"}}
}

func linuxISCSI(w Way) []Instruction {
	var s script
	node := "iscsiadm -m node -T " + action.Shell(w.Name)
	for _, portal := range w.Addresses {
		s.add(node+" -o new -p", portal)
	}
	for _, setting := range chapSettings(w) {
		s.add(node+" -o update -n node.session.auth."+setting[0]+" -v", setting[1])
	}
	s.add(node + " -o update -n node.startup -v automatic")
	s.add(node + " --login")
	steps := append(linuxMultipath(w, "on the client"),
		Instruction{"Install open-iscsi. Then run these commands as root to log in now and at every boot:", s.String()},
		Instruction{"Find the block device:", "udevadm settle; ls -l /dev/disk/by-path/*" + action.Shell(w.Name+"-lun-"+w.lun())})
	if len(w.Addresses) > 1 {
		steps = append(steps, Instruction{"Use the device that multipathd creates from these paths:", "multipath -ll"})
	}
	return steps
}

var noStorageID = regexp.MustCompile(`[^a-z0-9]+`)

func proxmox(w Way) []Instruction {
	steps := linuxMultipath(w, "on every node")
	if w.Account != "" {
		var s script
		for _, setting := range chapSettings(w) {
			for _, phase := range []string{"discovery.sendtargets", "node.session"} {
				s.add("echo " + action.Shell(phase+".auth."+setting[0]+" = "+setting[1]) + " >>/etc/iscsi/iscsid.conf")
			}
		}
		steps = append(steps, Instruction{"On every node, configure the initiator's CHAP credentials:", s.String()})
	}
	id := strings.TrimRight("pstorage-"+noStorageID.ReplaceAllString(w.Name[strings.LastIndexByte(w.Name, ':')+1:], "-"), "-")
	lvm := "pvesm add lvm " + id + "-lvm --vgname " + id + " --shared 1 --base \"$(pvesm list " + id + " | grep -o '^" + id + `:0\.0\.` + w.lun() + `\.[^ ]*')"`
	return append(steps,
		Instruction{"On one node, add the target to the datacenter:",
			action.Shell("pvesm", "add", "iscsi", id, "--portal", w.Addresses[0], "--target", w.Name, "--content", "none")},
		Instruction{"Create shared LVM storage on the LUN for guest disks. This overwrites the volume's data.", lvm})
}

func esxi(w Way) []Instruction {
	var s script
	s.add("esxcli iscsi software set --enabled=true")
	s.add("esxcli storage nmp satp rule add -s VMW_SATP_ALUA -V PSTORAGE -M THIN-DISK -P VMW_PSP_RR -c tpgs_on")
	s.add(`hba=$(esxcli iscsi adapter list | awk '/iscsi_vmk/ {print $1}')`)
	for _, portal := range w.Addresses {
		s.add("esxcli iscsi adapter discovery sendtarget add -A $hba -a", portal)
		const chap = "esxcli iscsi adapter discovery sendtarget auth chap set -A $hba --level required -a"
		if w.Account != "" {
			s.add(chap, portal, "--direction", "uni", "--authname", w.Account, "--secret", password)
		}
		if w.Mutual != "" {
			s.add(chap, portal, "--direction", "mutual", "--authname", w.Mutual, "--secret", targetPassword)
		}
	}
	s.add("esxcli iscsi adapter discovery rediscover -A $hba")
	s.add("esxcli storage core adapter rescan --adapter $hba")
	return []Instruction{{"Run these commands in the ESXi shell, and then create a datastore on the new PSTORAGE disk.", s.String()}}
}

// powerShellQuotes are all that end a string in PowerShell. Doubled, they stand for themselves.
var powerShellQuotes = regexp.MustCompile(`['‘’‚‛]`)

func powerShell(word string) string {
	return "'" + powerShellQuotes.ReplaceAllString(word, "$0$0") + "'"
}

func windows(w Way) (steps []Instruction) {
	lines, chap, paths := []string{"Set-Service MSiSCSI -StartupType Automatic; Start-Service MSiSCSI"}, "", ""
	if w.Account != "" {
		chap = " -AuthenticationType ONEWAYCHAP -ChapUsername " + powerShell(w.Account) + " -ChapSecret " + powerShell(password)
	}
	if len(w.Addresses) > 1 {
		paths = " -IsMultipathEnabled $true"
		steps = append(steps, Instruction{"The target has multiple paths. Enable multipath I/O once on each host, and restart after the first command:",
			"Install-WindowsFeature Multipath-IO\nEnable-MSDSMAutomaticClaim -BusType iSCSI"})
	}
	for _, portal := range w.Addresses {
		host, port, _ := net.SplitHostPort(portal)
		at := " -TargetPortalAddress " + powerShell(host) + " -TargetPortalPortNumber " + powerShell(port)
		lines = append(lines, "New-IscsiTargetPortal"+at+chap, "Connect-IscsiTarget -NodeAddress "+powerShell(w.Name)+at+" -IsPersistent $true"+paths+chap)
	}
	return append(steps, Instruction{"Run these commands in PowerShell as an administrator, and then bring the disk online in Disk Management.",
		strings.Join(lines, "\n")})
}
