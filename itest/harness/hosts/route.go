package hosts

// Route adds a route to a subnet through a router.
func (h *Host) Route(subnet, router string) error {
	return h.run("ip", "route", "add", subnet, "via", router)
}

// Forward turns the host into a router between the subnets on a card. It sends no redirects, so
// that all traffic between them passes it.
func (h *Host) Forward(card string) error {
	return h.run("sh", "-ec", `cd /proc/sys/net/ipv4; echo 1 >ip_forward; echo 0 | tee conf/all/send_redirects "conf/$0/send_redirects"`, card)
}
