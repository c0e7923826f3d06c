package setup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/invite"
	"pstorage/cli/plan"
	"pstorage/cli/provision"
	"pstorage/meta/trust"
)

// joiner inspects a joining host and plans its steps.
type joiner struct {
	*joinOptions
	env   *cmdutil.Env
	token *invite.Token // nil: none was given

	roles         trust.Roles
	authenticated bool        // the cluster accepts this host's certificate
	members       []views.MDS // known only if authenticated
	mds           *metadataServer
	hasDisks      bool   // the host has or gets chunk servers
	server        string // a metadata server that the host reaches
	source        string // the IP address from which it reaches that server
	address       string // the host's own, with the port for a metadata server
	old           predecessor
	superfluous   bool // the cluster has turned out to have enough metadata servers
}

func (j *joiner) inspect(ctx context.Context) (err error) {
	if j.token != nil && len(j.env.Servers) == 0 {
		j.env.Servers = j.token.Servers
	}
	services, err := host.ReadServices(j.env.Layout())
	if err != nil {
		return err
	}
	j.hasDisks = len(j.disks) > 0 || slices.ContainsFunc(services, func(s host.Service) bool { return s.Kind == "cs" })
	if j.mds, err = findMetadataServer(j.env); err != nil {
		return err
	}
	own, err := j.credentials()
	if err != nil {
		return err
	}
	if err := j.checkNoForeignServers(ctx, own, services); err != nil {
		return err
	}
	if err := j.checkNetwork(ctx); err != nil {
		return err
	}
	// A new certificate is a new identity, which would not own the host's servers.
	needsMoreRoles := own != nil && j.token != nil && j.token.Roles&^own.Identity.Roles != 0 && len(services) == 0
	if own != nil && !needsMoreRoles {
		if err := j.askCluster(ctx, own); err != nil {
			return err
		}
	}
	if j.authenticated {
		if err := j.chooseAddress(ctx, true); err != nil {
			return err
		}
		if err := j.checkKey(ctx); err != nil {
			return err
		}
		if err := j.findPredecessor(ctx, own); err != nil {
			return err
		}
	}
	if err := j.checkRequest(); err != nil || j.skipChecks {
		return err
	}
	return j.checkHost(ctx)
}

// credentials returns this host's credentials for the cluster, or nil.
func (j *joiner) credentials() (*trust.Credentials, error) {
	own, err := trust.NewFile(j.env.Layout(), slog.New(slog.DiscardHandler)).Credentials()
	switch {
	case errors.Is(err, trust.ErrNoCredentials) && j.token == nil:
		return nil, errNoToken
	case errors.Is(err, trust.ErrNoCredentials):
		return nil, nil
	case err == nil && j.token != nil && own.Identity.Cluster != j.token.ClusterID:
		return nil, admin.Errorf(admin.Refused, "this host belongs to another cluster that is also named %s; %s", j.env.Cluster, j.cleanAdvice())
	}
	return own, err
}

// askCluster finds out whether the cluster still accepts the host. With a token, a host that was
// removed can join again.
func (j *joiner) askCluster(ctx context.Context, own *trust.Credentials) (err error) {
	err = j.readMembers(ctx)
	if admin.CodeOf(err) == admin.Refused && j.token != nil {
		return nil
	}
	j.authenticated, j.roles = err == nil, own.Identity.Roles
	return err
}

func (j *joiner) readMembers(ctx context.Context) (err error) {
	j.members, err = j.env.Admin().MetadataServers(ctx)
	return err
}

// checkRequest refuses flags that the host's roles or the cluster rule out.
func (j *joiner) checkRequest() error {
	if !j.authenticated {
		j.roles = j.token.Roles
	}
	const advice = `; create a token with all roles by running "pstorage make-token --host"`
	switch {
	case len(j.disks) > 0 && !j.roles.Any(trust.Chunks):
		return admin.Errorf(admin.Refused, "--disk needs the chunks role, but this host's roles are %v"+advice, j.roles)
	case (j.witness || j.metadata != "") && !j.roles.Any(trust.Metadata):
		return admin.Errorf(admin.Refused, "a metadata server needs the metadata role, but this host's roles are %v"+advice, j.roles)
	case j.witness && j.hasDisks:
		return admin.Errorf(admin.Refused, "this host has chunk servers, so it cannot be a witness; omit --witness")
	case j.witness && !j.isMember() && !j.mayCreateServer():
		return errNoWitnessNeeded
	case j.isMember() && j.mds.address == "":
		return j.mds.errMissing()
	}
	return nil
}

var errNoWitnessNeeded = admin.Errorf(admin.Refused, "the cluster already has %d metadata servers, so it needs no witness", wantedServers)

// isMember reports whether the cluster is known to have this host's metadata server.
func (j *joiner) isMember() bool { return j.mds.isIn(j.members) }

// mayCreateServer reports whether the cluster may need a new metadata server on this host.
func (j *joiner) mayCreateServer() bool {
	// A killed join may have registered a server without recording it.
	others := slices.DeleteFunc(slices.Clone(j.members), func(m views.MDS) bool { return m.Address == j.address })
	return j.roles.Any(trust.Metadata) && !j.isMember() && len(others) < j.serverLimit()
}

// serverLimit is the number of metadata servers from which this host gets none.
func (j *joiner) serverLimit() int {
	if j.hasDisks {
		return wantedServers + maxStandbys
	}
	return wantedServers
}

// checkNetwork checks the path to the cluster, and determines this host's address on it.
func (j *joiner) checkNetwork(ctx context.Context) error {
	servers, err := j.env.Admin().Addresses()
	if err != nil {
		return err
	}
	conn, err := dialAny(ctx, servers)
	if err != nil {
		return err
	}
	defer conn.Close()
	j.server, j.source = conn.RemoteAddr().String(), conn.LocalAddr().(*net.TCPAddr).IP.String()
	if err := j.chooseAddress(ctx, false); err != nil || j.skipChecks {
		return err
	}
	if j.token != nil {
		if err := errors.Join(checkIssueTime(j.token.Issued), checkMTU(conn, j.token.MTU)); err != nil {
			return err
		}
	}
	return checkPath(ctx, conn)
}

func (j *joiner) checkHost(ctx context.Context) error {
	var errs []error
	if j.mayCreateServer() && !j.mds.daemon().running() {
		errs = append(errs, checkServerPorts(j.address))
	}
	if j.servesVolumes() {
		errs = append(errs, checkFrontEndPorts(j.env))
	}
	if j.authenticated {
		errs = append(errs, j.checkAgainstCluster(ctx))
	}
	warnOfUnsynchronizedClock(j.env)
	return errors.Join(errs...)
}

// checkAgainstCluster has the checks that need a certificate.
func (j *joiner) checkAgainstCluster(ctx context.Context) error {
	ip, _, _ := net.SplitHostPort(j.address) // it was checked
	err := errors.Join(checkClock(ctx, j.env), checkHostID(ctx, j.env, ip, j.source), checkIdentity(ctx, j.env))
	if err == nil && j.hasDisks {
		err = checkDataPorts(ctx, j.env, len(j.disks) > 0)
	}
	if err == nil && j.hasDisks && j.old.host == nil {
		return checkHostName(ctx, j.env)
	}
	return err
}

// servesVolumes reports whether the host is to run front ends.
func (j *joiner) servesVolumes() bool {
	isWitness := j.witness || !j.hasDisks && j.isMember()
	return j.roles.Any(trust.Client) && !isWitness
}

func (j *joiner) steps(ctx context.Context) (steps plan.Plan, err error) {
	key, err := j.keySteps(ctx)
	if err != nil {
		return nil, err
	}
	disks, err := j.planDisks(ctx, j.env, j.mayCreateServer())
	if err != nil {
		return nil, err
	}
	if err := j.checkNotDropped(ctx, disks.servers); err != nil {
		return nil, err
	}
	if j.metadata != "" && j.isMember() {
		j.env.Warn([]string{fmt.Sprintf("--metadata has no effect, because this host already has its metadata server in %s", j.mds.service.Dir)})
	}
	if !j.authenticated {
		steps = append(steps, step("authenticate with cluster "+j.env.Cluster, j.authenticate))
	}
	steps = slices.Concat(steps, key, j.old.steps(j.env), j.metadataSteps(ctx, disks), disks.chunks)
	if j.witness && j.roles.Any(trust.Admin) && (!j.authenticated || needsTwoHostReplicas(ctx, j.env)) {
		steps = append(steps, step("set replicas=2:1 as the default, unless three hosts have disks", j.setTwoHostReplicas))
	}
	return j.keepingAddress(append(steps, j.frontEndSteps(ctx)...))
}

// keySteps returns the step that gives the host the disk key, if it has anything to encrypt.
func (j *joiner) keySteps(ctx context.Context) (plan.Plan, error) {
	inToken := j.token != nil && j.token.DiskKey != nil
	required := j.token != nil && j.token.Encrypted || j.authenticated && invite.RequiresEncryption(ctx, j.env)
	hasSource := provision.HasKey(j.env) || j.disk.KeyFile != "" || j.disk.KeyCommand != ""
	hasTargets := len(j.disks) > 0 || j.metadata != ""
	j.encrypting = inToken || required || j.disk.Encrypt
	encryptsMetadata := j.mayCreateServer() && (j.witness || inToken || hasSource)
	if !hasTargets && !encryptsMetadata {
		return nil, nil
	}
	j.disk.Encrypt = j.encrypting
	if hasSource || !inToken {
		return provision.KeySteps(ctx, j.env, &j.disk)
	}
	store := plan.Plan{step("store the cluster's disk key", func(ctx context.Context) error {
		source, err := j.token.UnwrapDiskKey(ctx, j.env)
		if err != nil {
			return err
		}
		return provision.AdoptKey(ctx, j.env, source, j.disk)
	})}
	return onlyIf(func() bool { return hasTargets || j.mayCreateServer() }, enoughServers, store), nil
}

func (j *joiner) authenticate(ctx context.Context) error {
	if err := j.enroll(ctx); err != nil {
		return err
	}
	if err := j.readMembers(ctx); err != nil {
		return err
	}
	if err := j.chooseAddress(ctx, true); err != nil {
		return err
	}
	if err := j.keepAddress(); err != nil {
		return err
	}
	if err := j.checkKey(ctx); err != nil || j.skipChecks {
		return err
	}
	return j.checkAgainstCluster(ctx)
}

func (j *joiner) enroll(ctx context.Context) error {
	servers, err := j.env.Admin().Addresses()
	if err != nil {
		return err
	}
	if _, err := host.Enroll(ctx, j.env, servers, j.roles, host.ByToken(j.token.Join)); err != nil {
		return err
	}
	return j.env.Admin().Close() // the next call presents the certificate
}

func (j *joiner) metadataSteps(ctx context.Context, disks diskPlan) plan.Plan {
	start := plan.Step{Title: "start the metadata server", Run: j.mds.start}
	awaitsVotes := len(j.members) >= wantedServers && voters(j.members) < wantedServers
	switch {
	case j.isMember() && j.mds.complete() && !j.mds.daemon().needsStart(ctx) && !awaitsVotes:
		return nil
	case j.isMember():
		return plan.Plan{start}
	case !j.mayCreateServer():
		return nil
	}
	at := " at " + j.address
	if !j.authenticated && j.options.address == "" { // the cluster's back network may change the choice
		at = ""
	}
	title := fmt.Sprintf("create a metadata server%s, unless the cluster has %d", at, j.serverLimit())
	create := step(title, func(ctx context.Context) (err error) {
		j.superfluous, err = j.mds.join(ctx, disks.metadataDir, j.address, j.serverLimit())
		if j.superfluous && j.witness {
			return errNoWitnessNeeded
		}
		return err
	})
	needed := func() bool { return !j.superfluous }
	if disks.shared {
		return slices.Concat(disks.metadata, plan.Plan{create}, onlyIf(needed, enoughServers, plan.Plan{start}))
	}
	return slices.Concat(onlyIf(j.mayCreateServer, enoughServers, disks.metadata), plan.Plan{create}, onlyIf(needed, enoughServers, plan.Plan{start}))
}

const enoughServers = "the cluster has enough metadata servers"

func (j *joiner) frontEndSteps(ctx context.Context) plan.Plan {
	if !j.servesVolumes() {
		return nil
	}
	if !j.hasDisks && j.mayCreateServer() {
		steps := frontEnds(j.env).steps(ctx, "start the front ends, unless this host has become a witness")
		return onlyIf(func() bool { return j.superfluous }, "this host is a witness", steps)
	}
	steps := frontEnds(j.env).steps(ctx, "start the front ends")
	if j.hasDisks && (!j.authenticated || !inHA(ctx, j.env)) {
		steps = append(steps, joinHA(j.env))
	}
	return steps
}

// needsTwoHostReplicas reports whether the cluster has the default replicas=3:2 without the hosts
// for it. The failure of one of two storage hosts would then block all writes.
func needsTwoHostReplicas(ctx context.Context, env *cmdutil.Env) bool {
	s, err := summarize(ctx, env)
	return err == nil && s.needsTwoHostReplicas()
}

func (j *joiner) setTwoHostReplicas(ctx context.Context) error {
	s, err := summarize(ctx, j.env)
	if err == nil && s.needsTwoHostReplicas() {
		_, err = j.env.Admin().SetAttributes(ctx, "/", admin.AttributeOptions{Values: attr.Values{"replicas": "2:1"}})
	}
	return err
}
