package iscsi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/target/internal/san"
)

// keys answers all keys of the collected text.
func (l *login) keys(ctx context.Context) {
	pairs, err := parseText(l.text)
	if l.text = nil; err != nil {
		l.failed = loginInitiatorError
		return
	}
	seen := make(map[string]bool, len(pairs))
	for _, p := range pairs {
		if seen[p.key] {
			l.failed = loginInitiatorError
			return
		}
		seen[p.key] = true
		l.name(p.key, p.value)
	}
	if l.failed == loginSuccess && !l.admitted && l.named() {
		l.admitted = true
		l.admit(ctx)
	}
	for _, p := range pairs {
		if l.failed == loginSuccess {
			l.key(p.key, p.value)
		}
	}
	if l.failed == loginSuccess {
		l.conclude(seen["AuthMethod"])
	}
}

// name takes over the keys that name the initiator, the target and the type of session.
func (l *login) name(key, value string) {
	if key != "InitiatorName" && key != "TargetName" && key != "SessionType" {
		return
	}
	if l.admitted { // libiscsi repeats the names after AuthMethod=None, but they must not change
		if sent, is := l.names[key]; !is || sent != value {
			l.failed = loginInitiatorError
		}
		return
	}
	if l.names == nil {
		l.names = map[string]string{}
	}
	l.names[key] = value
	switch key {
	case "InitiatorName":
		if l.initiator = strings.ToLower(value); !san.ValidName(l.initiator) {
			l.failed = loginInitiatorError
		}
	case "SessionType":
		l.sessionType(value)
	case "TargetName":
		l.target = value
	}
}

func (l *login) key(key, value string) {
	switch key {
	case "InitiatorName", "SessionType", "TargetName", "InitiatorAlias":
	case "AuthMethod":
		l.method(value)
	default:
		if l.stage == stageSecurity && l.chap.chosen && l.chap.key(key, value) {
			return
		}
		if answer := l.params.negotiate(key, value); answer != "" {
			l.answer = appendPair(l.answer, key, answer)
		}
	}
}

// method chooses how the initiator authenticates itself. It may do so even if it need not, to be
// shown more targets or LUNs.
func (l *login) method(list string) {
	offered := strings.Split(list, ",")
	useful := l.stage == stageSecurity && l.accounts != nil
	switch {
	case l.chap.chosen:
		l.failed = loginInitiatorError
	case useful && slices.Contains(offered, "CHAP"):
		l.chap.chosen = true
		l.answer = appendPair(l.answer, "AuthMethod", "CHAP")
	case !l.chap.wanted && slices.Contains(offered, none):
		l.answer = appendPair(l.answer, "AuthMethod", none)
	default:
		l.failed = loginAuthFailed
	}
}

// conclude adds the answers that depend on several keys, and those that are declared once.
func (l *login) conclude(methodAsked bool) {
	if l.chap.open() && !methodAsked {
		var err error
		if l.answer, err = l.chap.proceed(l.answer, l.accounts, l.mutual); err != nil {
			l.failed = loginAuthFailed
			return
		}
	}
	if !l.tagSent && l.info != nil {
		l.tagSent = true
		l.answer = appendPair(l.answer, "TargetPortalGroupTag", strconv.Itoa(int(l.tag)))
	}
	if l.stage == stageOperational && !l.declared {
		l.declared = true
		l.answer = appendPair(l.answer, "MaxRecvDataSegmentLength", strconv.Itoa(ourSegment))
	}
}

func (l *login) sessionType(value string) {
	switch value {
	case "Discovery":
		l.discovery = true
	case "Normal":
	default:
		l.failed = loginSessionType
	}
}

// admit looks the target up. It decides whether the initiator may log in, and whether it has to
// authenticate itself.
func (l *login) admit(ctx context.Context) {
	if l.discovery {
		l.admitDiscovery(ctx)
		return
	}
	info, err := l.srv.cfg.Targets.Lookup(ctx, l.target)
	if err == nil {
		l.target = info.Name
		err = info.Validate()
	}
	switch tag, served := info.GroupAt(l.conn.LocalAddr()); {
	case missing(err), err == nil && !served:
		l.failed = loginNotFound
	case err != nil:
		l.srv.log.Warn("cannot look up the target", "target", l.target, "initiator", l.initiator, "err", err)
		l.failed = loginUnavailable
	case !info.Allows(l.initiator):
		l.failed = loginForbidden
	default:
		l.info, l.tag = &info, tag
		if l.chap.wanted = info.RequiresAuthentication(l.initiator); len(info.AccountsOf(l.initiator)) > 0 {
			l.accounts = func(user string) (Secret, bool) { return info.SecretOf(l.initiator, user) }
		}
		l.mutual = func(string) *Account { return info.Mutual }
	}
}

// admitDiscovery lets the initiator authenticate itself with any account of the targets that it may
// log in to at this address. If the initiator asks for it, the target authenticates itself with the
// mutual account of a target that has the initiator's account.
func (l *login) admitDiscovery(ctx context.Context) {
	list, err := l.srv.cfg.Targets.List(ctx)
	if err != nil {
		return // no targets to list, and no accounts
	}
	list = slices.Clone(list)
	list = slices.DeleteFunc(list, func(t TargetInfo) bool {
		_, here := t.GroupAt(l.conn.LocalAddr())
		return !here || !t.Allows(l.initiator) || len(t.AccountsOf(l.initiator)) == 0
	})
	if len(list) == 0 {
		return
	}
	l.accounts = func(user string) (Secret, bool) {
		for i := range list {
			if s, ok := list[i].SecretOf(l.initiator, user); ok {
				return s, true
			}
		}
		return Secret{}, false
	}
	l.mutual = func(user string) *Account {
		i := slices.IndexFunc(list, func(t TargetInfo) bool {
			_, known := t.SecretOf(l.initiator, user)
			return known && t.Mutual != nil
		})
		if i < 0 {
			return nil
		}
		return list[i].Mutual
	}
}

// named reports whether the initiator has sent the names that must come with the first request.
func (l *login) named() bool { return l.initiator != "" && (l.discovery || l.target != "") }

// attach makes the session, after everything else was agreed on.
func (l *login) attach(ctx context.Context) {
	if !l.validTSIH() {
		return
	}
	if l.discovery {
		l.sess = newSession(l, nil)
		l.tsih = l.srv.addSession(l.sess, 0)
		return
	}
	err := l.join(ctx)
	switch {
	case err == nil:
		l.tsih = l.srv.addSession(l.sess, l.tsih)
	case missing(err):
		l.failed = loginNotFound
	case errors.Is(err, errForbidden):
		l.failed = loginForbidden
	default:
		l.srv.log.Warn("cannot open the target", "target", l.target, "initiator", l.initiator, "err", err)
		l.failed = loginUnavailable
	}
}

// validTSIH reports whether a login may have this session handle: 0, or that of the session between
// the same ports. With the latter the initiator reinstates its connection. The new session then
// takes the old one's place and continues nothing of it, which is all that connection reinstatement
// means at error recovery level 0 (RFC 7143, 6.3.4).
func (l *login) validTSIH() bool {
	if l.tsih == 0 {
		return true
	}
	old := l.srv.session(l.tsih)
	switch {
	case old == nil, l.discovery, old.target == nil, old.port != l.port(), old.target.name != l.info.Name, old.tag != l.tag:
		l.failed = loginNoSession
	case old.cid != l.cid:
		l.failed = loginTooMany
	}
	return l.failed == loginSuccess
}

// join opens the volumes and replaces older sessions of the same initiator port.
func (l *login) join(ctx context.Context) error {
	tgt := l.srv.useTarget(l.info)
	l.sess = newSession(l, tgt)
	if tgt.isTaken(l.sess) {
		return errForbidden
	}
	ctx, l.sess.abandon = context.WithCancel(ctx)
	if err := l.reinstate(ctx, tgt.join(l.sess)); err != nil {
		return err
	}
	if err := tgt.refresh(ctx); err != nil { // the target may have changed, or gone, before the session had joined it
		return err
	}
	if !l.sess.mayStay(tgt.info.Load()) {
		return errForbidden
	}
	return l.sess.openPaths(ctx)
}

// reinstatementTimeout is how long a login waits for devices to complete commands of older
// sessions.
const reinstatementTimeout = time.Second

// reinstate ends older sessions of the same initiator port (RFC 7143, 6.3.5). When it returns, they
// begin no further command, and their commands have ended. Logical units whose device takes longer
// are an exception: they answer BUSY until it is done (scsi.Nexus.Leave), so that they do not keep
// the initiator from the others.
func (l *login) reinstate(ctx context.Context, older []*session) error {
	patience, cancel := context.WithTimeout(ctx, reinstatementTimeout)
	defer cancel()
	for _, old := range older { // end all before waiting for any: they share the time limit
		if was, now := peerHost(old.conn), peerHost(l.conn); was != now && !old.isQuiesced() {
			l.srv.log.Warn("a login from another address replaces a session; check that no two hosts have this initiator name",
				"target", l.target, "initiator", l.initiator, "old_address", was, "new_address", now)
		}
		old.kill()
	}
	for _, old := range older {
		select {
		case <-old.quiesced:
		case <-ctx.Done():
			return fmt.Errorf("waiting for the previous session to end: %w", ctx.Err())
		}
		l.srv.removeSession(old) // the new session may take over its handle
	}
	for _, old := range older {
		select {
		case <-old.done:
		case <-patience.Done():
			l.srv.log.Warn("commands from a previous session are still running; their LUNs are busy", "target", l.target, "initiator", l.initiator)
		}
	}
	return nil
}

func peerHost(c net.Conn) string {
	host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	return host
}

// port returns the name of the initiator port, which persistent reservations use too.
func (l *login) port() string { return fmt.Sprintf("%s,i,0x%012x", l.initiator, l.isid[:]) }
