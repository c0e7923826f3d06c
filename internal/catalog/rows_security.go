package catalog

import "time"

// Conditions of certificates, keys and credentials.
var (
	CertificateExpires = define(Row{
		Code: "certificate-expires", System: Trust, Severities: []Severity{Warning}, Runbook: "how-to/security.md",
		Meaning: "A host certificate expires within 30 days.",
		Remedy:  "check the daemon logs for the cause. Any command of pstorage that is run as root on the host retries the renewal",
		Event:   Event{Level: Error, Ended: "the certificate was renewed or is no longer in use"},
	})
	ConsoleCertificate = define(Row{
		Code: "console-certificate", System: Trust, Severities: []Severity{Warning}, Runbook: "how-to/console.md",
		Meaning: "The certificate of --console-cert expires within 14 days, is not valid, or cannot be loaded.",
		Remedy:  "install a valid certificate and key",
		Event:   Event{Level: Error, Settles: time.Minute, Ended: "{has|have} a valid console certificate"},
	})
	NBDCertificate = define(Row{
		Code: "nbd-certificate", System: Trust, Severities: []Severity{Warning}, Runbook: "how-to/nbd.md",
		Meaning: "The NBD server's certificate or CA expires soon.",
		Remedy:  "install a new certificate or CA",
		Event:   Event{Level: Error, Settles: time.Minute, HiddenBy: []string{"nbd-certificate-invalid"}, Ended: "{has|have} a valid NBD certificate"},
	})
	NBDCertificateInvalid = define(Row{
		Code: "nbd-certificate-invalid", System: Trust, Severities: []Severity{Degraded}, Runbook: "how-to/nbd.md",
		Meaning: "The NBD server's certificate or CA has expired, the certificate is not valid yet, or the files cannot be loaded. TLS clients cannot " +
			"connect.",
		Remedy: "install a valid certificate, key and CA",
		Event:  Event{Level: Error, Settles: time.Minute, Ended: "{accepts|accept} NBD clients with TLS again"},
	})
	DiskKeyDiverged = define(Row{
		Code: "disk-key-diverged", System: Trust, Severities: []Severity{Warning}, Runbook: "how-to/encryption.md",
		Meaning: "Hosts have different disk keys of the same generation, so one exported key does not open all disks.",
		Remedy:  `keep all exported keys, and run "pstorage disk-key rotate FILE" on every host with the same export`,
		Event:   Event{Level: Error, Ended: "the disk key no longer differs from the cluster's"},
	})
	DiskKeyOutdated = define(Row{
		Code: "disk-key-outdated", System: Trust, Severities: []Severity{Warning}, Runbook: "how-to/encryption.md",
		Meaning: "A host has an older disk key than the cluster, so the current export may not open its disks.",
		Remedy:  `keep the older exports, and run "pstorage disk-key rotate FILE" on the host with the current export`,
		Event:   Event{Level: Error, Settles: 10 * time.Minute, Ended: "{has|have} the current disk key"},
	})
	DiskKeyRotation = define(Row{
		Code: "disk-key-rotation", System: Trust, Severities: []Severity{Warning}, Runbook: "how-to/encryption.md",
		Meaning: "A host has not finished the rotation of its disk key.",
		Remedy:  `keep the older exports, and run "pstorage disk-key rotate" on the host`,
		Event:   Event{Level: Error, Settles: 10 * time.Minute, Ended: "the disk key rotation is complete"},
	})
	DiskKeyMismatch = define(Row{
		Code: "disk-key-mismatch", System: Trust, Severities: []Severity{Warning}, Runbook: "how-to/encryption.md",
		Meaning: "A host's disk key does not open all of its disks, which would stay locked at the next boot.",
		Remedy:  `import the exported key with "pstorage disk-key import FILE" before a reboot`,
		Event:   Event{Level: Error, Ended: "the disk key opens all disks again"},
	})
	DiskKeyUnusable = define(Row{
		Code: "disk-key-unusable", System: Trust, Severities: []Severity{Warning}, Runbook: "how-to/encryption.md",
		Meaning: "A host's disk key command or file does not work, so its disks would stay locked at the next boot.",
		Remedy:  `run "pstorage disk-key status" on the host for the reason, and fix it before a reboot`,
		Event:   Event{Level: Error, Settles: time.Minute, Ended: "the disk key is available again"},
	})
	NodeDuplicate = define(Row{
		Code: "node-duplicate", System: Trust, Severities: []Severity{Warning}, Runbook: "troubleshooting/cloned-server.md",
		Meaning: "Two hosts share a certificate.",
		Remedy:  `run "pstorage auth-node --new" on the clone, and restart its daemons`,
		Event:   Event{Level: Error, Ended: "the duplicate is no longer running"},
	})
	CredentialExpires = define(Row{
		Code: "credential-expires", System: Trust, Severities: []Severity{Warning}, Runbook: "how-to/security.md",
		Meaning: "An API token, a reusable join token, or a backup repository's session token or CA expires soon or has expired.",
		Remedy:  "give the client or the repository a new credential, and revoke the old one",
		Event:   Event{Level: Error, Ended: "the credential was replaced or revoked"},
	})
	AuthorityExpires = define(Row{
		Code: "authority-expires", System: Trust, Severities: []Severity{Warning}, Runbook: "how-to/security.md",
		Meaning: "The certificate authority expires soon, and so do all host certificates.",
		Remedy:  `run "pstorage rotate-ca"`,
		Event:   Event{Level: Error, Ended: "the certificate authority was replaced"},
	})
	AuthorityChange = define(Row{
		Code: "authority-change", System: Trust, Severities: []Severity{Warning}, Runbook: "how-to/security.md", Transient: true,
		Meaning: "The certificate authority is being rotated.",
		Remedy:  "wait until all hosts have renewed their certificates. Start any metadata server that is down",
		Event:   Event{Level: Info, Ended: "the CA rotation is complete"},
	})
)
