package cluster

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
)

// Metric returns the sum of a metric's values on the process's page, or the value of one series,
// NAME{LABEL="VALUE"}. The cluster must have been started with Metrics.
func (p *Process) Metric(ctx context.Context, name string) (total float64, err error) {
	if p.metrics == "" {
		return 0, fmt.Errorf("%s serves no metrics", p.Name)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.metrics+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	request.Header.Set("Accept-Encoding", "identity") // compressing would slow down what is measured
	reply, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer reply.Body.Close()
	for lines := bufio.NewScanner(reply.Body); lines.Scan(); {
		series, value, _ := strings.Cut(lines.Text(), " ")
		if found, _, _ := strings.Cut(series, "{"); found != name && series != name {
			continue
		}
		n, err := strconv.ParseFloat(value, 64)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", lines.Text(), err)
		}
		total += n
	}
	return total, nil
}

// MetricsAddress returns HOST:PORT of the process's metrics page; empty if it serves none.
func (p *Process) MetricsAddress() string { return p.metrics }
