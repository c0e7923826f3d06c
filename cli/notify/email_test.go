package notify

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/http/httptest"
	"net/mail"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"pstorage/meta/monitoring/events"
)

const mailPassword = "s3cret token"

// mailServer is an SMTP server on loopback. It is also the session of each connection.
type mailServer struct {
	scheme    string
	mechanism string
	noTLS     bool
	refusal   int    // if set, the code with which the end of DATA is answered
	hang      func() // if set, DATA calls it and then does not answer

	logins atomic.Int32
	to     chan string
	mail   chan string
	ended  <-chan struct{}
}

func (*mailServer) Reset()                               {}
func (*mailServer) Logout() error                        { return nil }
func (*mailServer) Mail(string, *smtp.MailOptions) error { return nil }
func (s *mailServer) AuthMechanisms() []string           { return []string{s.mechanism} }

func (s *mailServer) Auth(mechanism string) (sasl.Server, error) {
	s.logins.Add(1)
	if mechanism == sasl.Login {
		return &loginServer{}, nil
	}
	return sasl.NewPlainServer(func(_, user, password string) error { return checkLogin(user, password) }), nil
}

// checkLogin quotes a wrong password, as a careless server might.
func checkLogin(user, password string) error {
	if user != "anna" || password != mailPassword {
		return &smtp.SMTPError{Code: 535, Message: "wrong password " + password}
	}
	return nil
}

type loginServer struct{ responses []string }

func (l *loginServer) Next(response []byte) (challenge []byte, done bool, err error) {
	if l.responses = append(l.responses, string(response)); len(l.responses) < 3 {
		return []byte([]string{"Username:", "Password:"}[len(l.responses)-1]), false, nil
	}
	return nil, true, checkLogin(l.responses[1], l.responses[2])
}

func (s *mailServer) Rcpt(to string, _ *smtp.RcptOptions) error {
	if strings.HasPrefix(to, "unknown@") {
		return &smtp.SMTPError{Code: 550, Message: "no such mailbox"}
	}
	s.to <- to
	return nil
}

func (s *mailServer) Data(r io.Reader) error {
	text, err := io.ReadAll(r)
	if s.mail <- string(text); s.hang != nil {
		s.hang()
		<-s.ended
	}
	if s.refusal != 0 {
		return &smtp.SMTPError{Code: s.refusal, Message: "refused"}
	}
	return err
}

// start returns the beginning of a line of events.conf, and the option that trusts the server.
func (s *mailServer) start(t *testing.T) (line, trust string) {
	t.Helper()
	s.to, s.mail, s.ended = make(chan string, 4), make(chan string, 1), t.Context().Done()
	web := httptest.NewTLSServer(nil) // for its certificate
	web.Close()
	config := &tls.Config{Certificates: web.TLS.Certificates}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) { return s, nil }))
	server.AllowInsecureAuth, server.ErrorLog = true, log.New(io.Discard, "", 0)
	if s.scheme == implicitTLS {
		l = tls.NewListener(l, config)
	} else if !s.noTLS {
		server.TLSConfig = config
	}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { l.Close() })
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})
	return fmt.Sprintf("email info %s://%s from=pcs1@example.com to=a@example.com,b@example.com", s.scheme, l.Addr()),
		" ca-file=" + write(t, filepath.Join(t.TempDir(), "ca"), string(ca), 0o644)
}

func credentials(t *testing.T, password string) string {
	return " user=anna password-file=" + write(t, filepath.Join(t.TempDir(), "password"), password+"\n", 0o600)
}

func TestEmailIsDelivered(t *testing.T) {
	for _, s := range []*mailServer{{scheme: startTLS, mechanism: sasl.Plain}, {scheme: implicitTLS, mechanism: sasl.Login}, {scheme: plainText}} {
		line, trust := s.start(t)
		if s.scheme != plainText {
			line += trust + credentials(t, mailPassword)
		}
		if err := send(t.Context(), t, line); err != nil {
			t.Fatal(s.scheme, err)
		}
		m, err := mail.ReadMessage(strings.NewReader(<-s.mail))
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(quotedprintable.NewReader(m.Body))
		if m.Header.Get("Subject") != text || !strings.HasPrefix(string(body), text) || len(s.to) != 2 || (s.logins.Load() == 1) == (s.scheme == plainText) {
			t.Errorf("%s: %d recipients, %d logins, %v\n%s", s.scheme, len(s.to), s.logins.Load(), m.Header, body)
		}
	}
}

func TestOnlyAPermanentRefusalOfTheMessageIsARejection(t *testing.T) {
	for code, want := range map[int]bool{451: false, 554: true} {
		line, _ := (&mailServer{scheme: plainText, refusal: code}).start(t)
		if err := send(t.Context(), t, line); err == nil || errors.Is(err, events.ErrRejected) != want {
			t.Errorf("code %d: %v", code, err)
		}
	}
}

func TestAnEventCannotAddHeadersToAnEmail(t *testing.T) {
	m := &mailer{from: "pcs1@example.com", to: []string{"a@example.com"}}
	message := m.message(notice{Text: "volume x\r\nBcc: b@example.com\r\n\r\n" + strings.Repeat("卷", 2000)})
	parsed, err := mail.ReadMessage(strings.NewReader(message))
	if err != nil {
		t.Fatal(err)
	}
	subject, err := new(mime.WordDecoder).DecodeHeader(parsed.Header.Get("Subject"))
	if err != nil || parsed.Header.Get("Bcc") != "" || parsed.Header.Get("MIME-Version") == "" || !strings.HasSuffix(subject, "卷") {
		t.Errorf("%v in\n%s", err, message)
	}
	for line := range strings.Lines(message) {
		if len(line) > 100 {
			t.Errorf("a line has %d bytes", len(line))
		}
	}
}

func TestEmailFailuresAreReportedWithoutThePassword(t *testing.T) {
	good := credentials(t, mailPassword)
	for want, c := range map[string]struct {
		options          string
		noTLS, untrusted bool
		logins           int32
	}{
		"does not offer STARTTLS":            {options: good, noTLS: true},
		"certificate":                        {options: good, untrusted: true},
		"failed with code 535":               {options: credentials(t, "wrong token"), logins: 1},
		"recipient unknown@example.com: 550": {options: good + " to=unknown@example.com", logins: 1},
		"mode 0600":                          {options: " user=anna password-file=" + write(t, filepath.Join(t.TempDir(), "token"), mailPassword, 0o644)},
	} {
		s := &mailServer{scheme: startTLS, mechanism: sasl.Plain, noTLS: c.noTLS}
		line, trust := s.start(t)
		if !c.untrusted {
			line += trust
		}
		err := send(t.Context(), t, line+c.options)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "token") || s.logins.Load() != c.logins || len(s.mail) > 0 {
			t.Errorf("%s: %v, after %d logins", want, err, s.logins.Load())
		}
	}
}

func TestAHangingMailServerIsAbandoned(t *testing.T) {
	ctx, expire := context.WithCancel(t.Context())
	defer expire()
	line, trust := (&mailServer{scheme: startTLS, hang: expire}).start(t)
	if err := send(ctx, t, line+trust); err == nil || !strings.Contains(err.Error(), "timed out") {
		t.Error(err)
	}
}

func TestAMailServerThatNeverGreetsIsAbandoned(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for scheme := range defaultPorts {
		ctx, expire := context.WithCancel(t.Context())
		go func() {
			c, err := l.Accept()
			if expire(); err == nil {
				context.AfterFunc(t.Context(), func() { c.Close() })
			}
		}()
		err := send(ctx, t, fmt.Sprintf("email info %s://%s from=a@example.com to=b@example.com", scheme, l.Addr()))
		if err == nil || !strings.Contains(err.Error(), "timed out") {
			t.Errorf("%s: %v", scheme, err)
		}
	}
}

func TestInvalidEmailLinesAreRefused(t *testing.T) {
	const ok = " from=a@example.com to=b@example.com"
	for _, words := range []string{"", "http://h" + ok, "smtp://anna:token@h" + ok, "smtp://h/token" + ok, "smtp://h from=a@example.com",
		"smtp://h" + ok + ",token", "smtp://h password=token" + ok, "smtp://h user=anna" + ok, "smtp://h user=anna password-file=token" + ok,
		"smtp+plain://localhost user=anna password-file=/token" + ok} {
		if all, err := parse("email info "+words, "pcs1"); len(all) > 0 || err == nil || strings.Contains(err.Error(), "token") {
			t.Errorf("%s: %v, %v", words, all, err)
		}
	}
}
