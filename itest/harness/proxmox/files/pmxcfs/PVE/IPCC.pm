package PVE::IPCC;

# A stand-in for the client of pmxcfs, which answers from plain files in /etc/pve. With it, the
# storage modules of Proxmox VE run on any Debian system.

use v5.36;

use PVE::Cluster::IPCConst;

sub read_file ($name) {
    open(my $file, '<', "/etc/pve/$name") or return undef;
    my ($text) = join('', <$file>) =~ /(.*)/s;
    return $text;
}

sub ipcc_send_rec ($request, $data = undef) {
    $! = 0;
    return read_file(unpack('Z*', $data)) if $request == CFS_IPC_GET_CONFIG;
    return read_file('.vmlist') if $request == CFS_IPC_GET_GUEST_LIST;
    return '{"starttime":1,"clinfo":0,"vmlist":0}' if $request == CFS_IPC_GET_FS_VERSION;
    return '{}';
}

1;
