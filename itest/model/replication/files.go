package replication

func (v *server) lacksFile() bool { return v.erased != [layers]bool{} }

// erase makes a crashed member lose the file of a layer.
func (t *turn) erase() {
	for j, v := range t.s.servers {
		for l := range layers {
			if n := *t.s; int(n.used.erasures) < t.Erasures && n.insync.has(j) && !v.up && v.unverified != sound && !v.erased[l] {
				n.used.erasures++
				n.servers[j].erased[l] = true
				n.forgive()
				t.then(n, "server %d loses the file of layer %d", uint8(j), uint8(l))
			}
		}
	}
}

// donor returns the member that has a layer, is up, and has lost least; or -1.
func (t *turn) donor(layer int) int {
	best := -1
	for k, w := range t.s.servers {
		if t.s.insync.has(k) && w.up && !w.erased[layer] && w.unverified != failed && (best < 0 || w.unverified < t.s.servers[best].unverified) {
			best = k
		}
	}
	return best
}

// needsWorse reports whether a replica lacks a file that no equally fresh member supplies.
func (t *turn) needsWorse(j int) bool {
	v := &t.s.servers[j]
	for l, erased := range v.erased {
		if erased && (t.donor(l) < 0 || t.s.servers[t.donor(l)].unverified > v.unverified) {
			return true
		}
	}
	return false
}

// losesWrites reports whether a source, or a member whose files it takes, has lost power
// (R6salvage).
func (t *turn) losesWrites(j int) bool {
	v := &t.s.servers[j]
	for l, erased := range v.erased {
		if erased && t.donor(l) >= 0 && t.s.servers[t.donor(l)].unverified == machineDied && !t.off(R6salvage) {
			return true
		}
	}
	return v.unverified == machineDied
}

// restoreFiles gives a source the files that it lacks. It takes them from members that have lost
// more only as a last resort (R6last). A file that it does not get is lost.
func (t *turn) restoreFiles(n *State, j int) {
	v := &n.servers[j]
	for l, erased := range v.erased {
		switch k := t.donor(l); {
		case !erased:
		case k < 0:
			v.value[l] = lost
		case t.needsWorse(j) && t.off(R6last):
			n.fault = givenUpEarly
		default:
			v.value[l] = t.s.servers[k].value[l]
		}
	}
	v.erased = [layers]bool{}
}
