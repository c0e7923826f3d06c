// Package console tests the web console of real processes, over HTTPS and in Chromium.
package console
