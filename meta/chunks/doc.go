// Package chunks has no code. Its subpackages decide where replicas belong, talk to the chunk
// servers, and rebuild, balance and scrub their data.
package chunks
