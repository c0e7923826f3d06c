package setup

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/invite"
	"pstorage/internal/english"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
)

const (
	// maxClockSkew is how far the clocks of two hosts may differ.
	maxClockSkew = 10 * time.Second
	// probeTimeout limits each check of the network.
	probeTimeout = 5 * time.Second
	// probeSize exceeds the largest jumbo frame.
	probeSize = 12 << 10
)

// failed returns the error of a check that --skip-checks omits.
func failed(format string, args ...any) error {
	return admin.Errorf(admin.Refused, format+" (--skip-checks omits this check)", args...)
}

// dialAny connects to the first of the metadata servers that answers.
func dialAny(ctx context.Context, servers []string) (net.Conn, error) {
	var reasons []string
	for _, server := range servers {
		conn, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", server)
		if err == nil {
			return conn, nil
		}
		reasons = append(reasons, err.Error())
	}
	return nil, admin.Errorf(admin.Unavailable, "cannot connect to any metadata server (%s); check that pstorage-mdsd is running there, "+
		"and allow all traffic between the hosts", strings.Join(reasons, "; "))
}

// checkPath checks the path to a metadata server, given a new connection to its port for clients.
func checkPath(ctx context.Context, conn net.Conn) error {
	raftAddress := discovery.ServerAddress(conn.RemoteAddr().String())
	raft, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", raftAddress)
	if err != nil {
		return failed("cannot connect to the metadata server's second port: %v; allow all traffic between the hosts", err)
	}
	raft.Close()
	return checkLargePackets(ctx, conn, probeTimeout)
}

// checkLargePackets detects a path that drops full-sized packets, as a switch without jumbo frames
// does. It pads a TLS handshake, to which any reaction is proof enough. It sends no secret.
func checkLargePackets(ctx context.Context, conn net.Conn, timeout time.Duration) error {
	const longestProtocol = 255
	padding := slices.Repeat([]string{strings.Repeat("x", longestProtocol)}, probeSize/longestProtocol)
	config := &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: append([]string{trust.Join}, padding...), InsecureSkipVerify: true}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := tls.Client(conn, config).HandshakeContext(ctx); errors.Is(err, context.DeadlineExceeded) {
		return failed("%v accepts connections but does not answer large packets; set the same MTU on all hosts and switch ports", conn.RemoteAddr())
	}
	return nil
}

// checkMTU compares this host's MTU with the cluster's, if both are on one subnet.
func checkMTU(conn net.Conn, cluster uint16) error {
	own := invite.MTUTowards(conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap())
	if own != 0 && cluster != 0 && own != cluster {
		return failed("this host's MTU is %d, but the cluster's is %d; set the same MTU on all hosts and switch ports", own, cluster)
	}
	return nil
}

// checkServerPorts checks that a metadata server could listen at an address.
func checkServerPorts(address string) error {
	clients, err := discovery.ClientAddress(address)
	if err != nil {
		return cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	const advice = "stop the program that uses the port, or choose another with -a HOST:PORT"
	return cmp.Or(checkPort("metadata server", address, advice), checkPort("metadata server", clients, advice))
}

// checkFrontEndPorts checks the TCP addresses in the front ends' options.
func checkFrontEndPorts(env *cmdutil.Env) error {
	d := frontEnds(env)
	args, err := d.args()
	if err != nil || d.running() {
		return err
	}
	for _, word := range strings.FieldsFunc(strings.Join(args, " "), func(r rune) bool { return strings.ContainsRune(" ,=", r) }) {
		if _, err := netip.ParseAddrPort(word); err != nil {
			continue
		}
		if err := checkPort("front ends", word, "stop the program that uses the port, or change TARGETD_ARGS in /etc/pstorage/daemons.env"); err != nil {
			return err
		}
	}
	return nil
}

func checkPort(what, address, advice string) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return failed("the %s cannot %v; %s", what, err, advice)
	}
	return l.Close()
}

// checkDataPorts checks the other direction: that the cluster can connect to this host.
func checkDataPorts(ctx context.Context, env *cmdutil.Env, adding bool) error {
	err := host.CheckDataPorts(ctx, env, adding)
	if admin.CodeOf(err) == admin.Refused {
		return failed("%v", err)
	}
	return err
}

const clockAdvice = `synchronize the clocks of all hosts, for example with "timedatectl set-ntp on"`

// checkIssueTime detects a slow clock before the host has a certificate, which would not be valid
// yet.
func checkIssueTime(issued time.Time) error {
	if early := time.Until(issued); early > maxClockSkew {
		return failed("this host's clock is at least %s behind the cluster's; %s", english.Duration(early), clockAdvice)
	}
	return nil
}

// checkClock compares this host's clock with that of a metadata server.
func checkClock(ctx context.Context, env *cmdutil.Env) error {
	return env.Admin().Call(ctx, func(ctx context.Context, conn *admin.Conn) error {
		sent := time.Now()
		reply, err := conn.Meta.Members(ctx, &metapb.MembersRequest{})
		if err != nil || reply.GetNowUnixMs() == 0 { // older servers do not report their time
			return env.Admin().Explain("cluster "+env.Cluster, err)
		}
		return compareClocks(sent, time.UnixMilli(reply.GetNowUnixMs()), time.Now())
	})
}

// compareClocks checks a remote time that was read between two local ones.
func compareClocks(sent, remote, received time.Time) error {
	if behind := remote.Sub(received); behind > maxClockSkew {
		return failed("this host's clock is %s behind the cluster's; %s", english.Duration(behind), clockAdvice)
	}
	if ahead := sent.Sub(remote); ahead > maxClockSkew {
		return failed("this host's clock is %s ahead of the cluster's; %s", english.Duration(ahead), clockAdvice)
	}
	return nil
}

// warnOfUnsynchronizedClock warns if the clock will drift. Nodes below PSTORAGE_ROOT share one.
func warnOfUnsynchronizedClock(env *cmdutil.Env) {
	if state, err := unix.Adjtimex(&unix.Timex{}); env.Root() == "" && err == nil && state == unix.TIME_ERROR {
		env.Warn([]string{"this host's clock is not synchronized; " + clockAdvice})
	}
}

// checkHostID detects a host that was cloned from another one. The two would count as one failure
// domain. ips are this host's addresses.
func checkHostID(ctx context.Context, env *cmdutil.Env, ips ...string) error {
	name, nameErr := host.MachineName(env)
	own, ownErr := host.ReadServices(env.Layout())
	all, err := env.Admin().ChunkServers(ctx)
	for _, s := range all {
		there, _, _ := net.SplitHostPort(s.Address)
		isOwn := slices.Contains(ips, there) || slices.ContainsFunc(own, func(o host.Service) bool { return o.Kind == "cs" && o.ID == uint64(s.ID) })
		if s.Host == name && s.Status == "active" && !isOwn {
			return failed("the host at %s also has the ID %s; write a unique name to %s", there, name, env.Layout().HostID())
		}
	}
	return errors.Join(nameErr, ownErr, err)
}

// checkIdentity detects a host that was cloned from the same template as another one. The two would
// share an HA membership and attachments, and each would take the other's disks for its own. A host
// that has run a front end may just have been renamed.
func checkIdentity(ctx context.Context, env *cmdutil.Env) error {
	if cmdutil.IsDir(frontEnds(env).dir) {
		return nil
	}
	me, meErr := env.Admin().ThisHost()
	ha, err := env.Admin().HAStatus(ctx, admin.HANodeRef{})
	for _, n := range ha.Nodes {
		if n.This && n.Name != me.Shown {
			return failed(`host %s has the same identity as this host, so one of them is a clone; run "pstorage host-id --new" here`, n.Name)
		}
	}
	return errors.Join(meErr, err)
}

// checkHostName refuses a name under which another host takes part in high availability.
func checkHostName(ctx context.Context, env *cmdutil.Env) error {
	me, meErr := env.Admin().ThisHost()
	ha, err := env.Admin().HAStatus(ctx, admin.HANodeRef{})
	for _, n := range ha.Nodes {
		if n.Name == me.Shown && !n.This {
			return admin.Errorf(admin.Exists, `another host is already named %s; if this is that host after a reinstallation, `+
				`specify each of its old disks with --disk, because they may hold last replicas; otherwise rename this one with `+
				`"hostnamectl hostname NAME", or only if the other host's disks are lost, run "pstorage host remove" with the ID `+
				`that "pstorage host list" shows for it`, n.Name)
		}
	}
	return errors.Join(meErr, err)
}
