package license

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"pstorage/internal/smallfile"
)

var (
	// ErrAddress: the text names no server, or no product key.
	ErrAddress = errors.New("invalid")
	// ErrUnknown: the provider's server has no such license.
	ErrUnknown = errors.New("the server has no such license")
)

// Fetch gets a license from a provider's web server, which has it as the file licenses/NAME. The
// name is a key number or a product key. The server is HOST[:PORT], for HTTPS, or a URL. Errors are
// ErrAddress, ErrUnknown, ErrMalformed, or those of the connection.
func Fetch(ctx context.Context, server, name string) (*License, error) {
	if !strings.Contains(server, "://") {
		server = "https://" + server
	}
	base, err := url.Parse(server)
	if err != nil || base.Host == "" || base.Scheme != "https" && base.Scheme != "http" {
		return nil, fmt.Errorf("server %q is %w: specify HOST[:PORT] or a URL", server, ErrAddress)
	}
	if !keyNumber.MatchString(name) {
		return nil, fmt.Errorf("product key %.70q is %w: it must have 1 to 64 letters, digits or . _ -", name, ErrAddress)
	}
	at := base.JoinPath("licenses", name)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, at.String(), nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	switch response.StatusCode {
	case http.StatusOK:
		return Read(response.Body)
	case http.StatusNotFound:
		return nil, fmt.Errorf("%s: %w", at.Redacted(), ErrUnknown)
	}
	return nil, fmt.Errorf("%s: the server returned status %d", at.Redacted(), response.StatusCode)
}

// Read is Parse for a file. It also accepts the encodings of editors on Windows.
func Read(r io.Reader) (*License, error) {
	text, err := io.ReadAll(io.LimitReader(smallfile.NewDecoder(r), MaxText+1))
	if err != nil {
		return nil, err
	}
	return Parse(smallfile.Text(text))
}
