package notify

import (
	"context"
	"errors"
	"fmt"
	"log/syslog"
	"net"
	"os"
	"strings"
	"time"
)

// localSyslog is where journald, or else the machine's syslog daemon, listens.
const localSyslog = "unix:///dev/log"

var priorities = map[string]syslog.Priority{"info": syslog.LOG_INFO, "warning": syslog.LOG_WARNING, "error": syslog.LOG_ERR}

// newSyslog returns a sender of messages as in RFC 3164. log/syslog's own has no time limits.
func newSyslog(words []string) (sender, error) {
	if len(words) == 0 {
		words = []string{localSyslog}
	}
	network, address, _ := strings.Cut(words[0], "://")
	_, _, noPort := net.SplitHostPort(address)
	host := ""
	switch {
	case len(words) == 1 && network == "unix" && strings.HasPrefix(address, "/"):
		network = "unixgram"
	case len(words) == 1 && (network == "udp" || network == "tcp") && noPort == nil:
		name, _ := os.Hostname()
		host = name + " "
	default:
		return nil, errors.New("the syslog destination must be udp://HOST:PORT, tcp://HOST:PORT, or unix://PATH; omit it to use the local syslog")
	}
	return func(ctx context.Context, n notice) error {
		c, err := (&net.Dialer{}).DialContext(ctx, network, address)
		if err != nil {
			return err
		}
		defer context.AfterFunc(ctx, func() { c.Close() })()
		_, err = fmt.Fprintf(c, "<%d>%s %spstorage: %s\n", syslog.LOG_DAEMON|priorities[n.Severity], n.Time.Local().Format(time.Stamp), host, n.Text)
		return errors.Join(err, c.Close())
	}, nil
}
