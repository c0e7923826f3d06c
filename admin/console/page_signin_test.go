package console

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestSignInReturnsToThePageThatWasAskedFor(t *testing.T) {
	for _, own := range []string{"/volumes", "/volume/a%5Cb?sort=-size", `/volumes?q=a\b`} {
		if got := nextPage(own); got != own {
			t.Errorf("%q leads to %q", own, got)
		}
	}
}

func FuzzSignInRedirectsToOwnPagesOnly(f *testing.F) {
	for _, asked := range []string{`/a/../\other.invalid`, `/a#/../\other.invalid`, "/a/..//other.invalid", "//other.invalid",
		`/\other.invalid`, "/a/../\t/other.invalid", "https://other.invalid/", `/a?/../\other.invalid`, "/a%zz/..//other.invalid"} {
		f.Add(asked)
	}
	f.Fuzz(func(t *testing.T, asked string) {
		w := httptest.NewRecorder()
		(&page{writer: w, request: httptest.NewRequest(http.MethodPost, "/signin", nil)}).redirect(nextPage(asked))
		// Browsers drop tabs and newlines, and read backslashes as slashes.
		to := strings.NewReplacer("\t", "", "\n", "", "\r", "", `\`, "/").Replace(w.Header().Get("Location"))
		if !strings.HasPrefix(to, "/") || strings.HasPrefix(to, "//") {
			t.Errorf("%q leads to %q", asked, to)
		}
	})
}
