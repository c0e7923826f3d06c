package smart

import "testing"

func TestADirectoryIsEncryptedOnlyIfEveryPathToADiskIs(t *testing.T) {
	h := newHost(t)
	h.device("pci", "sda")
	h.device("pci", "sdb")
	for name, id := range map[string]string{"pstorage-1": "CRYPT-LUKS2-1", "own": "CRYPT-LUKS1-2", "checked": "CRYPT-INTEGRITY-3"} {
		h.device("virtual", name, "sda")
		h.write("sys/block/"+name+"/dm/name", name+"\n")
		h.write("sys/block/"+name+"/dm/uuid", id+"\n")
	}
	h.device("virtual", "lvm", "own")
	h.device("virtual", "half", "own", "sdb")
	h.write("declared", "# ZFS\n/tank/\n")
	for device, want := range map[string]string{"sda": Plain, "pstorage-1": DiskKey, "own": DMCrypt, "checked": Plain, "lvm": DMCrypt, "half": Plain} {
		if got := encryptionOf("/cs", []string{h.path("sys/block", device)}, h.path("declared")); got != want {
			t.Errorf("%s: %s, want %s", device, got, want)
		}
	}
	for path, want := range map[string]string{"/tank": Declared, "/tank/cs": Declared, "/tanker": Plain} {
		if got := encryptionOf(path, nil, h.path("declared")); got != want {
			t.Errorf("%s: %s, want %s", path, got, want)
		}
	}
}
