package notify

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/smtp"
	"net/textproto"
	"os"
	"slices"
	"strings"

	"pstorage/meta/monitoring/events"
)

// deliver sends one message in one connection, which it closes when the context ends.
func (m *mailer) deliver(ctx context.Context, address, message string) error {
	config, err := m.tlsConfig()
	if err != nil {
		return err
	}
	raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	conn := raw
	if m.scheme == implicitTLS {
		conn = tls.Client(raw, config)
	}
	c, err := smtp.NewClient(conn, m.host)
	if err != nil {
		return err
	}
	if err := m.greet(c, config); err != nil {
		return err
	}
	if err := m.authenticate(c); err != nil {
		return err
	}
	return m.submit(c, message)
}

func (m *mailer) tlsConfig() (*tls.Config, error) {
	config := &tls.Config{ServerName: m.host, MinVersion: tls.VersionTLS12}
	if m.caFile == "" {
		return config, nil
	}
	text, err := readTrusted(m.caFile)
	if err != nil {
		return nil, err
	}
	if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM([]byte(text)) {
		return nil, fmt.Errorf("%s contains no PEM certificate", m.caFile)
	}
	return config, nil
}

// greet never falls back to plain text, since an attacker could hide the server's STARTTLS.
func (m *mailer) greet(c *smtp.Client, config *tls.Config) error {
	name, _ := os.Hostname()
	if err := c.Hello(cmp.Or(name, "localhost")); err != nil || m.scheme != startTLS {
		return err
	}
	if offered, _ := c.Extension("STARTTLS"); !offered {
		return errors.New("the server does not offer STARTTLS")
	}
	return c.StartTLS(config)
}

func (m *mailer) authenticate(c *smtp.Client) error {
	if m.user == "" {
		return nil
	}
	password, err := readPassword(m.passwordFile)
	if err != nil {
		return err
	}
	_, offered := c.Extension("AUTH")
	switch mechanisms := strings.Fields(strings.ToUpper(offered)); {
	case slices.Contains(mechanisms, "PLAIN"):
		err = c.Auth(smtp.PlainAuth("", m.user, password, m.host))
	case slices.Contains(mechanisms, "LOGIN"):
		err = c.Auth(&loginAuth{m.user, password})
	default:
		return errors.New("the server offers neither PLAIN nor LOGIN authentication")
	}
	// The server's text is omitted, because it may quote the credentials.
	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		return fmt.Errorf("authentication failed with code %d; check the user and the password", reply.Code)
	}
	if err != nil {
		return errors.New("the connection failed during authentication")
	}
	return nil
}

// readPassword returns the first line of a private file. Its errors omit the path, in case a
// password was written in its place.
func readPassword(path string) (string, error) {
	text, err := readTrusted(path)
	info, statErr := os.Stat(path)
	if err != nil || statErr != nil || info.Mode().Perm()&0o077 != 0 {
		return "", errors.New("the password file must exist, be owned by root or the daemon's user, and have mode 0600")
	}
	line, _, _ := strings.Cut(text, "\n")
	return strings.TrimSuffix(line, "\r"), nil
}

// loginAuth is the LOGIN mechanism, which net/smtp lacks and some servers require. It holds the
// responses that have not been sent yet.
type loginAuth []string

func (a *loginAuth) Start(*smtp.ServerInfo) (string, []byte, error) { return "LOGIN", nil, nil }

func (a *loginAuth) Next(_ []byte, more bool) (response []byte, err error) {
	switch {
	case !more:
	case len(*a) == 0:
		err = errors.New("unexpected challenge")
	default:
		response, *a = []byte((*a)[0]), (*a)[1:]
	}
	return response, err
}

func (m *mailer) submit(c *smtp.Client, message string) error {
	if err := c.Mail(m.from); err != nil {
		return fmt.Errorf("sender %s: %w", m.from, err)
	}
	for _, to := range m.to {
		if err := c.Rcpt(to); err != nil {
			return fmt.Errorf("recipient %s: %w", to, err)
		}
	}
	data, err := c.Data()
	if err != nil {
		return err
	}
	if _, err := io.WriteString(data, message); err != nil {
		return err
	}
	if err := data.Close(); err != nil {
		if reply, ok := errors.AsType[*textproto.Error](err); ok && reply.Code/100 == 5 { // permanent, and about this message
			return fmt.Errorf("%w: %w", events.ErrRejected, err)
		}
		return err
	}
	_ = c.Quit() // the message has been accepted
	return nil
}
