package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"pstorage/meta/monitoring/events"
)

// poster follows no redirection: events go where the administrator has said, and nowhere else.
var poster = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

// newWebhook returns a sender that posts each event as JSON.
func newWebhook(words []string) (sender, error) {
	wrong := errors.New("webhook requires one URL that begins with https:// or http://")
	if len(words) != 1 {
		return nil, wrong
	}
	if u, err := url.Parse(words[0]); err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" {
		return nil, wrong
	}
	return func(ctx context.Context, n notice) error {
		err := post(ctx, words[0], n)
		if withAddress := (*url.Error)(nil); errors.As(err, &withAddress) {
			return withAddress.Err
		}
		return err
	}, nil
}

func post(ctx context.Context, address string, n notice) error {
	text, err := json.Marshal(n)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(text))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := poster.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch status := response.StatusCode; {
	case status/100 == 2:
		return nil
	// Other errors, such as a wrong token or path, affect all events until they are fixed.
	case status == http.StatusBadRequest, status == http.StatusRequestEntityTooLarge, status == http.StatusUnprocessableEntity:
		return fmt.Errorf("%w with HTTP status %d", events.ErrRejected, status)
	default:
		return fmt.Errorf("the webhook returned HTTP status %d", status)
	}
}
