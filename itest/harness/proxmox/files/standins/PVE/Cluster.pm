package PVE::Cluster;

# A stand-in for the contract test. PVE_SHARED names the directory that replaces /etc/pve.

use v5.36;

use JSON;

my $guests = {};

sub read_json ($name) {
    open(my $file, '<', "$ENV{PVE_SHARED}/$name") or die "cannot read $name: $!\n";
    return decode_json(join('', <$file>));
}

sub cfs_update () { $guests = read_json('.vmlist') }

sub get_vmlist () { return $guests }

sub check_cfs_quorum ($quiet) { return (lstat("$ENV{PVE_SHARED}/local"))[2] & 0200 }

1;
