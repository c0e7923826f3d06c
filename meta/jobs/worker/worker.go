// Package worker keeps the import path that the signatures of package admin had in version 0.3.
//
// Deprecated: Use pstorage/meta/services/jobs/worker.
package worker

import "pstorage/meta/services/jobs/worker"

// Handler runs the jobs of one kind.
type Handler = worker.Handler
