package PVE::Storage::Custom::PStorage::Device;

# The block devices of this host. Each function takes an export, which is the full name of a volume
# or a snapshot.
#
# The process that reconnects a device runs in a systemd unit of its own. In the caller's unit, it
# would be killed with pvedaemon or with the guest, and would inherit a backup's mount namespace.

use v5.36;

use Cwd qw(realpath);
use Digest::SHA qw(sha256_hex);
use Exporter qw(import);
use Fcntl qw(LOCK_EX LOCK_NB O_EXCL O_RDONLY);
use File::Path qw(make_path);
use List::Util qw(first);

use PVE::Storage::Custom::PStorage::Process;

our @EXPORT = qw(
    device_path is_mounted is_open lock_device map_device mapped_snapshots mapping
    mappings_with_users state_file unmap_device wait_for_size
);

use constant {
    STATE_DIRECTORY => '/run/pstorage/proxmox',
    # All timeouts are in seconds.
    LOCK_TIMEOUT => 120,
    COMMAND_TIMEOUT => 75,
    # udev, swtpm and a lazy unmount can keep a device open for a moment after its last real use.
    CLOSE_TIMEOUT => 3,
    GROWTH_TIMEOUT => 30,
};

sub device_path ($export) { return "/dev/pstorage/$export" }

# Returns a name that is unique, short enough for a unit, and recognizable.
my sub unit_name ($export) {
    my $readable = substr($export =~ s{.*/}{}r =~ s/[^\w.-]/_/gr, 0, 100);
    return "pve-pstorage-$readable-" . substr(sha256_hex($export), 0, 12);
}

# Returns the path of a file that belongs to a device and lasts until the next boot.
sub state_file ($export, $extension) {
    make_path(STATE_DIRECTORY, { mode => 0755, error => \my $ignored });
    return STATE_DIRECTORY . '/' . unit_name($export) . ".$extension";
}

# Excludes other tasks from mapping and unmapping a device until the returned handle is closed.
sub lock_device ($export) {
    my $path = state_file($export, 'lock');
    open(my $lock, '>>', $path) or die "cannot open $path: $!\n";
    wait_until(LOCK_TIMEOUT, sub { flock($lock, LOCK_EX | LOCK_NB) })
        or die "another task is still activating or deactivating $export\n";
    return $lock;
}

my sub mappings () { return @{ pstorage(COMMAND_TIMEOUT, ['nbd', 'list']) } }

# Returns the entry of "nbd list" for an export, or undef if it is not mapped.
sub mapping ($export) {
    return scalar first { $_->{volume} eq $export } mappings();
}

# Returns the names of a volume's snapshots that are mapped.
sub mapped_snapshots ($volume) {
    return map { $_->{volume} =~ /\A\Q$volume\E@(.+)\z/ } mappings();
}

sub is_mounted ($device) {
    return !sysopen(my $handle, $device, O_RDONLY | O_EXCL) && $!{EBUSY};
}

# Returns the set of files that processes have open. A partition also stands for its device.
my sub open_files () {
    my %files;
    for my $process (glob('/proc/[0-9]*')) {
        opendir(my $descriptors, "$process/fd") or next;
        for my $file (map { readlink("$process/fd/$_") // () } readdir($descriptors)) {
            $files{$file} = $files{ $file =~ s/p[0-9]+\z//r } = 1;
        }
    }
    return \%files;
}

# Returns whether a mapped device is mounted or open in a process. QEMU does not open its disks
# exclusively, so only its file descriptors show that a guest is running.
sub is_open ($mapping) {
    my $device = realpath($mapping->{device}) // return 0;
    return open_files()->{$device} || is_mounted($mapping->{device});
}

# Returns all mappings by their exports. Each has has_descriptor set if a process has it open.
sub mappings_with_users () {
    my ($files, @all) = (open_files(), mappings());
    $_->{has_descriptor} = $files->{ realpath($_->{device}) // '' } for @all;
    return map { $_->{volume} => $_ } @all;
}

# Stopping the unit leaves its device mapped. The unit does not exist in most cases.
my sub stop_unit ($export) {
    run_program(COMMAND_TIMEOUT, 'systemctl', 'stop', unit_name($export) . '.service');
}

my sub read_log ($path) {
    open(my $log, '<', $path) or return '';
    return join('', <$log>);
}

# Maps an export, or takes over a device whose process has exited. The arguments are added to the
# command line of "nbd map".
sub map_device ($export, @arguments) {
    my $log = state_file($export, 'log');
    stop_unit($export);
    unlink($log);
    my @unit = (
        '--unit=' . unit_name($export), "--description=pstorage device $export",
        '--quiet', '--collect', '--service-type=notify',
        map { "--property=$_" } (
            'Restart=on-abnormal', "StandardError=append:$log",
            # At shutdown, the guests must stop first.
            'After=pstorage-targetd.service', 'Before=pve-guests.service pve-ha-lrm.service',
        ),
    );
    my @map = (qw(pstorage --json nbd map --foreground), @arguments, $export);
    my ($ok, undef, $errors) = run_program(COMMAND_TIMEOUT, 'systemd-run', @unit, '--', @map);
    return if $ok;
    stop_unit($export);
    my (undef, $reason) = last_error(read_log($log) || $errors);
    die "cannot map $export: $reason\n";
}

# Removes a device that is not in use. It is flushed first, unless the option discard is set.
sub unmap_device ($export, %options) {
    my $mapping = mapping($export);
    if ($mapping && !wait_until(CLOSE_TIMEOUT, sub { !is_open($mapping) })) {
        die "$export is in use on this host ($mapping->{device})\n";
    }
    my @unmap = ('nbd', 'unmap', $options{discard} ? '--force' : (), $export);
    pstorage(COMMAND_TIMEOUT, \@unmap, unless => ['not_found'], context => "cannot unmap $export: ")
        if $mapping;
    stop_unit($export);
    unlink(state_file($export, 'log'));
}

# Waits until a device has grown with its volume, if it is mapped.
sub wait_for_size ($export, $size) {
    my $has_grown = sub {
        my $mapping = mapping($export);
        return !$mapping || $mapping->{size} >= $size;
    };
    wait_until(GROWTH_TIMEOUT, $has_grown)
        or die "$export was resized, but its device has not grown yet; repeat the resize\n";
}

1;
