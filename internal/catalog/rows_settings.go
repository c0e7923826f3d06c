package catalog

import "time"

// Conditions of limits, services, the license and event receivers.
var (
	LimitNear = define(Row{
		Code: "limit-near", System: Settings, Severities: []Severity{Warning}, Runbook: "how-to/monitoring.md",
		Meaning: "At least 90% of a limit or a quota is in use.",
		Remedy:  "delete what is no longer needed, or raise the limit if it can be changed",
		Event:   Event{Settles: time.Minute, HiddenBy: []string{"quota-reached"}, Ended: "less than 90% is in use"},
	})
	ServiceDown = define(Row{
		Code: "service-down", System: Settings, Severities: []Severity{Warning}, Runbook: "how-to/monitoring.md",
		Meaning: "A service of a daemon is not running.",
		Remedy:  "fix the reported cause. The daemon or the service manager keeps retrying",
		Event:   Event{Escalates: outage, Settles: time.Minute, Ended: "{is|are} running again, or no longer configured"},
	})
	LicenseLimit = define(Row{
		Code: "license-limit", System: Settings, Severities: []Severity{Warning, Blocked}, Runbook: "how-to/licenses.md",
		Meaning: "The license is expiring or exhausted.",
		Remedy:  `obtain a new license from the provider, and run "pstorage update-license" or "pstorage load-license"`,
		Event:   Event{Level: Error, Ended: "the license no longer limits the cluster"},
	})
	DeliveryFailing = define(Row{
		Code: "delivery-failing", System: Settings, Severities: []Severity{Warning}, Runbook: "how-to/monitoring.md",
		Meaning: "An event receiver is failing.",
		Remedy:  "fix the receiver on the host of the metadata leader; the events of the last 24 hours are then delivered",
		Event:   Event{Escalates: outage, Settles: time.Minute, Ended: "events are being delivered again"},
	})
	DeliveryRejected = define(Row{
		Code: "delivery-rejected", System: Settings, Severities: []Severity{Warning}, Runbook: "how-to/monitoring.md",
		Meaning: "A receiver has rejected an event, which is not sent again.",
		Remedy:  `check the receiver's log for the reason. Rejected events are not sent again, but "pstorage get-event" shows them`,
		Event:   Event{Level: Error, Ended: "the rejected events are no longer reported"},
	})
	DeliveryUnequal = define(Row{
		Code: "delivery-unequal", System: Settings, Severities: []Severity{Warning}, Runbook: "how-to/monitoring.md",
		Meaning: "An event receiver is not configured on every metadata server.",
		Remedy:  "install the same events.conf on the hosts of all metadata servers",
		Event:   Event{Level: Error, Settles: 10 * time.Minute, Ended: "{has|have} the same event receivers as the other metadata servers"},
	})
)
