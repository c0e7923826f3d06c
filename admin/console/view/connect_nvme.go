package view

import "net"

// NVMeClient is the only client of a volume that is a namespace of an NVMe subsystem.
var NVMeClient = Client{ID: "nvme", Name: "Linux, NVMe/TCP", Steps: linuxNVMe}

func linuxNVMe(w Way) []Instruction {
	s := script{"modprobe nvme_tcp"}
	for _, portal := range w.Addresses {
		host, port, _ := net.SplitHostPort(portal)
		words := []string{"-a", host, "-s", port, "-n", w.Name}
		if w.Account != "" { // only the short options have the same names in nvme-cli 2 and 3
			words = append(words, "-S", "SECRET")
		}
		if w.Mutual != "" {
			words = append(words, "-C", "CTRL_SECRET")
		}
		s.add("nvme connect -t tcp --ctrl-loss-tmo -1", words...)
	}
	return []Instruction{{"Install nvme-cli. Then run these commands as root:", s.String()},
		{"Find the block device of namespace " + w.lun() + ":", "nvme list -v"}}
}
