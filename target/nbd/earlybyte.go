package nbd

// With optEarlyByte, the server sends the first byte of its first reply directly after the
// acknowledgement of optGo. That is possible because all simple replies begin with the same byte.
// The client leaves it in the socket that it gives to the kernel. When the byte disappears, the
// kernel's receiver is running, which nothing else reveals (package attach).

const earlyByte = magicSimple >> 24

// requestEarlyByte handles optEarlyByte.
func (n *negotiation) requestEarlyByte(data []byte) {
	if len(data) > 0 {
		n.refuse(repErrInvalid, "option takes no data")
		return
	}
	n.earlyByte = true
	n.reply(repAck, nil)
}

// sendEarlyByte follows the acknowledgement of optGo.
func (n *negotiation) sendEarlyByte(a *handshakeResult) {
	if a.earlyByte = n.earlyByte && !n.structured; a.earlyByte {
		n.out = append(n.out, earlyByte)
	}
}
