package PVE::Storage::Custom::PStorage::Host;

# This host as a member of the pstorage cluster and as a node of the Proxmox VE cluster.

use v5.36;

use Exporter qw(import);

use PVE::Cluster;
use PVE::INotify;

use PVE::Storage::Custom::PStorage::Process qw(one_line run_program);

our @EXPORT = qw(
    check_membership front_end_addresses guest_location has_quorum start_front_end uses_storage
);

use constant {
    FRONT_END_UNIT => 'pstorage-targetd.service',
    DEFAULT_ADDRESS => '127.0.0.1:10809',
    START_TIMEOUT => 30,
};

my sub below_root ($path) { return ($ENV{PSTORAGE_ROOT} // '') . $path }

my sub settings_file () { return below_root('/etc/pstorage/daemons.env') }

# Returns a variable of the file from which systemd takes the options of targetd.
my sub setting ($name) {
    open(my $file, '<', settings_file()) or die 'cannot read ' . settings_file() . ": $!\n";
    my $text = do { local $/; <$file> };
    my @values = ($text =~ s/\\\n//gr) =~ /^\h*$name\h*=\h*(.*?)\h*$/mg;
    return ($values[-1] // '') =~ s/["']//gr;
}

# The host's targetd serves one cluster. With another one, a disk would be mapped to the volume
# that happens to have the same name there.
sub check_membership ($cluster) {
    my $configured = setting('CLUSTER');
    return if $configured eq $cluster;
    die "this host is set up for the pstorage cluster '$configured', not '$cluster'; run"
        . " 'pstorage -c $cluster auth-node' and check CLUSTER in " . settings_file() . "\n";
}

# Returns a local address at which the host's targetd is configured to serve NBD.
my sub configured_address () {
    my @lists = setting('TARGETD_ARGS') =~ /(?:\A|\s)--nbd[=\s](\S*)/g;
    return DEFAULT_ADDRESS if !@lists;
    for my $address (map { split(',') } @lists) {
        return $1 if $address =~ m{\A(unix:/[\w./-]+)\z}a;
        return $1 if $address =~ /\A((?:127\.[0-9.]+|\[::1\]|localhost):[0-9]+)\z/;
        return "127.0.0.1:$1" if $address =~ /\A(?:0\.0\.0\.0|\[::\]|):([0-9]+)\z/;
    }
    die 'targetd does not serve NBD on a local address; add ' . DEFAULT_ADDRESS . ' to --nbd in '
        . settings_file() . "\n";
}

# Returns the addresses at which to try the host's targetd, in order. Its local socket is faster
# than TCP. TCP remains for an older targetd, and for exports that admit only a loopback address.
sub front_end_addresses ($cluster) {
    my ($address, $socket) = (configured_address(), below_root("/run/pstorage/$cluster/nbd.sock"));
    return $address =~ /\Aunix:/ || !-S $socket ? $address : ("unix:$socket", $address);
}

# Starts targetd unless it is running. With enable, it also starts at boot from now on.
sub start_front_end (%options) {
    # During a shutdown, systemd refuses to start even a running unit, and Proxmox VE still
    # activates the disks of the containers that it stops and the guests that it migrates.
    my ($is_running) = run_program(START_TIMEOUT, qw(systemctl is-active), FRONT_END_UNIT);
    return if $is_running && !$options{enable};
    my @action = $options{enable} ? qw(enable --now) : qw(start);
    my ($ok, undef, $errors) = run_program(START_TIMEOUT, 'systemctl', @action, FRONT_END_UNIT);
    die 'cannot start ' . FRONT_END_UNIT . ': ' . one_line($errors) . "\n" if !$ok;
}

sub uses_storage ($scfg) {
    return !$scfg->{disable} && (!$scfg->{nodes} || $scfg->{nodes}{ PVE::INotify::nodename() });
}

sub has_quorum () { return PVE::Cluster::check_cfs_quorum(1) }

# Returns where Proxmox VE has placed a guest: "here", "elsewhere" or, if it does not exist,
# "nowhere". A node without quorum cannot know, and must assume that the guest runs elsewhere.
sub guest_location ($vmid) {
    return 'elsewhere' if !has_quorum();
    PVE::Cluster::cfs_update();
    my $guest = (PVE::Cluster::get_vmlist()->{ids} // {})->{$vmid} // return 'nowhere';
    return $guest->{node} eq PVE::INotify::nodename() ? 'here' : 'elsewhere';
}

1;
