package backups

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/s3"
	"pstorage/itest/harness/workload"
)

// certificatesScript creates the files for NBD over TLS. The subdirectory anonymous has no client
// certificate, and foreign has one that the server's CA has not signed.
const certificatesScript = `
new="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
openssl req -x509 $new -subj /CN=ca -addext keyUsage=critical,keyCertSign -keyout ca-key.pem -out ca-cert.pem
leaf="openssl req -x509 $new -addext basicConstraints=CA:FALSE -addext keyUsage=digitalSignature"
signed="$leaf -CA ca-cert.pem -CAkey ca-key.pem"
$signed -subj /CN=server -addext extendedKeyUsage=serverAuth -addext subjectAltName=IP:127.0.0.1 -keyout server-key.pem -out server-cert.pem
$signed -subj /CN=client -addext extendedKeyUsage=clientAuth -keyout client-key.pem -out client-cert.pem
mkdir anonymous foreign
cp ca-cert.pem anonymous
cp ca-cert.pem foreign
$leaf -subj /CN=client -addext extendedKeyUsage=clientAuth -keyout foreign/client-key.pem -out foreign/client-cert.pem`

// serveTLS reads the latest backup with libnbd. While the store refuses requests, reads must fail,
// and afterwards the same server must deliver the right data.
func (l *lab) serveTLS() error {
	dir := filepath.Join(l.site.dir, "tls")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	openssl := newCommand(l.ctx, "sh", "-ec", certificatesScript)
	openssl.Dir = dir
	if _, err := output(openssl); err != nil {
		return err
	}
	serve := l.command(l.ctx, "serve", l.volume, "--nbd-tls", "require", "--nbd-tls-certificates", dir)
	server, err := cluster.Start(l.ctx, "backup serve", filepath.Join(dir, "serve.log"), serve.Env, serve.Args...)
	if err != nil {
		return err
	}
	err = l.readOverTLS(server.URL("nbds://"), dir)
	_, stopErr := server.Stop()
	return errors.Join(err, stopErr)
}

func (l *lab) readOverTLS(url, certificates string) error {
	uri := url + "?tls-certificates=" + certificates
	l.proxy.Inject(s3.Always(s3.Denied))
	if err := l.nbdcopyFails("Input/output error", uri, "null:"); err != nil {
		return err
	}
	l.proxy.Inject(nil)
	data, err := output(newCommand(l.ctx, "nbdcopy", uri, "-"))
	if err != nil {
		return err
	}
	if sha256.Sum256(data) != l.latest().sum {
		return fmt.Errorf("%s: %w", uri, workload.ErrDiffers)
	}
	return errors.Join(l.nbdcopyFails("read-only", l.passwordFile, uri), l.nbdcopyFails("TLS", strings.Replace(url, "nbds", "nbd", 1), "null:"),
		l.nbdcopyFails("nbdcopy", uri+"/anonymous", "null:"), l.nbdcopyFails("nbdcopy", uri+"/foreign", "null:"))
}

// nbdcopyFails checks that a copy fails with a message that contains text.
func (l *lab) nbdcopyFails(text, from, to string) error {
	_, err := output(newCommand(l.ctx, "nbdcopy", from, to))
	if f, failed := errors.AsType[*failure](err); !failed || !strings.Contains(f.message, text) {
		return fmt.Errorf("nbdcopy %s %s must fail with %q, but its result is: %v", from, to, text, err)
	}
	return nil
}
