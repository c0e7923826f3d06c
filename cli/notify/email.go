package notify

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"pstorage/admin/views"
)

// maxSubject is the length of a subject in characters. The body has the whole text.
const maxSubject = 150

// Schemes of a mail server's URL.
const (
	startTLS    = "smtp"
	implicitTLS = "smtps"
	plainText   = "smtp+plain"
)

var defaultPorts = map[string]string{startTLS: "587", implicitTLS: "465", plainText: "25"}

// mailer is the configuration of an email receiver.
type mailer struct {
	scheme, host, port string
	user, passwordFile string
	caFile             string // empty: the system's CAs
	from               string
	to                 []string
}

// newEmail returns a sender that mails each event.
func newEmail(words []string) (sender, error) {
	wrongURL := errors.New("email requires smtp://HOST[:PORT], smtps://HOST[:PORT], or smtp+plain://HOST[:PORT], without credentials")
	if len(words) == 0 {
		return nil, wrongURL
	}
	u, err := url.Parse(words[0])
	if err != nil || defaultPorts[u.Scheme] == "" || u.Hostname() == "" || strings.TrimSuffix(words[0], "/") != u.Scheme+"://"+u.Host {
		return nil, wrongURL
	}
	m := &mailer{scheme: u.Scheme, host: u.Hostname(), port: cmp.Or(u.Port(), defaultPorts[u.Scheme])}
	for _, option := range words[1:] {
		if err := m.set(option); err != nil {
			return nil, err
		}
	}
	return m.send, m.check()
}

func (m *mailer) set(option string) error {
	switch name, value, _ := strings.Cut(option, "="); name {
	case "from":
		m.from = value
	case "to":
		m.to = append(m.to, strings.Split(value, ",")...)
	case "user":
		m.user = value
	case "password-file":
		m.passwordFile = value
	case "ca-file":
		m.caFile = value
	default:
		return errors.New("the email options are from=, to=, user=, password-file=, and ca-file=")
	}
	return nil
}

func (m *mailer) check() error {
	for _, address := range append([]string{m.from}, m.to...) {
		if parsed, err := mail.ParseAddress(address); err != nil || parsed.Address != address || len(m.to) == 0 {
			return errors.New("email requires from=ADDRESS and to=ADDRESS[,ADDRESS...], each in the form name@domain")
		}
	}
	switch {
	case (m.user == "") != (m.passwordFile == ""):
		return errors.New("user= and password-file= must be used together")
	case m.scheme == plainText && m.user+m.caFile != "":
		return errors.New("user= and ca-file= require TLS; use smtp:// or smtps://")
	case !filepath.IsAbs(cmp.Or(m.passwordFile, "/")) || !filepath.IsAbs(cmp.Or(m.caFile, "/")):
		return errors.New("password-file= and ca-file= require absolute paths")
	}
	return nil
}

func (m *mailer) send(ctx context.Context, n notice) error {
	address := net.JoinHostPort(m.host, m.port)
	switch err := m.deliver(ctx, address, m.message(n)); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("mail server %s timed out", address)
	default:
		return fmt.Errorf("mail server %s: %w", address, err)
	}
}

// message returns the mail for an event. Users choose the names in its text, so the only header
// that contains the text is encoded.
func (m *mailer) message(n notice) string {
	subject := mime.QEncoding.Encode("utf-8", fmt.Sprintf("%.*s", maxSubject, views.Printable(n.Text)))
	var out strings.Builder
	for _, header := range [][2]string{
		{"From", m.from}, {"To", strings.Join(m.to, ",\r\n ")}, {"Subject", strings.ReplaceAll(subject, "?= =?", "?=\r\n =?")},
		{"Date", n.Time.Format(time.RFC1123Z)}, {"Message-ID", "<" + rand.Text() + m.from[strings.LastIndexByte(m.from, '@'):] + ">"},
		{"Auto-Submitted", "auto-generated"}, {"MIME-Version", "1.0"},
		{"Content-Type", "text/plain; charset=utf-8"}, {"Content-Transfer-Encoding", "quoted-printable"},
	} {
		fmt.Fprintf(&out, "%s: %s\r\n", header[0], header[1])
	}
	out.WriteString("\r\n")
	body := quotedprintable.NewWriter(&out) // writing to a Builder cannot fail
	fmt.Fprintf(body, "%s\n\nCluster:  %s\nTime:     %s\nSeverity: %s\nEvent:    %s (number %d)\n",
		n.Text, n.Cluster, n.Time.Format(time.RFC3339), n.Severity, n.Event.Event, n.Number)
	_ = body.Close()
	return out.String()
}
