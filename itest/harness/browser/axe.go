package browser

// audit returns axe-core's serious and critical findings. Preloading is off because the console's
// content security policy forbids it.
const audit = `return axe.run({preload: false, resultTypes: ['violations']}).then(results => results.violations
	.filter(v => ['serious', 'critical'].includes(v.impact))
	.flatMap(v => v.nodes.map(n => v.id + ' at ' + n.target + ': ' + n.failureSummary)))`

// Audit checks the accessibility of the page with axe-core, whose source is given, and returns the
// serious and critical findings.
func (b *Browser) Audit(axe string) (findings []string) {
	var loaded bool
	if b.Run("return 'axe' in window", &loaded); !loaded {
		b.Run(axe, nil)
	}
	b.Run(audit, &findings)
	return findings
}
