package daemon

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestContentionIsSampledUntilTheLastRequestEnds(t *testing.T) {
	rate := 0
	s := sampler{setRate: func(r int) { rate = r }, rate: 7}
	inner := s.serve(http.NotFoundHandler())
	s.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if inner.ServeHTTP(w, r); rate != 7 {
			t.Errorf("the rate during a request is %d", rate)
		}
	})).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil))
	if rate != 0 {
		t.Errorf("the rate after the requests is %d", rate)
	}
}
