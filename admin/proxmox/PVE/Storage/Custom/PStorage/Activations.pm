package PVE::Storage::Custom::PStorage::Activations;

# Records which processes have activated a disk. Proxmox VE opens a disk at any time during the task
# that has activated it, and often does not deactivate it afterwards.
#
# Each active disk has a file with a line for each such process. The caller holds the device's lock
# while it changes the file.

use v5.36;

use Exporter qw(import);
use File::Path qw(make_path);

use PVE::Storage::Custom::PStorage::Names qw(parse_disk);

our @EXPORT = qw(abandoned_disks forget_activation is_abandoned note_activation postpone_check);

use constant {
    ACTIVATION_DIRECTORY => '/run/pstorage/proxmox/active',
    # Seconds after an activation, and between two checks, during which a disk is left alone.
    GRACE_PERIOD => 20,
    # A worker of pvedaemon or pveproxy outlives the requests that it serves without a task.
    REQUEST_LIFETIME => 300,
};

my sub directory ($cluster) { return ACTIVATION_DIRECTORY . '/' . $cluster->path('') =~ s{/}{%}gr }

my sub record ($cluster, $disk) {
    return directory($cluster) . '/' . join('@', $disk->{name}, $disk->{snapshot} // ());
}

# Returns the start time of a live process, which tells it from a later one with the same ID.
my sub start_time ($pid) {
    open(my $file, '<', "/proc/$pid/stat") or return '';
    my @fields = split(' ', join('', <$file>) =~ s/.*\)//sr);
    return !@fields || $fields[0] eq 'Z' ? '' : $fields[19];
}

my sub live_processes ($path) {
    open(my $file, '<', $path) or return;
    return grep {
        my ($pid, $started, $until) = /\A([0-9]+) ([0-9]+) ([0-9]+)$/;
        $pid && start_time($pid) eq $started && (!$until || time < $until);
    } <$file>;
}

sub note_activation ($cluster, $disk) {
    my $path = record($cluster, $disk);
    my $until = $0 =~ /\Apve\w+ worker/ ? time + REQUEST_LIFETIME : 0;
    my @lines = ((grep { !/\A$$ / } live_processes($path)), "$$ " . start_time($$) . " $until\n");
    make_path(directory($cluster), { mode => 0755, error => \my $ignored });
    open(my $file, '>', "$path~") or die "cannot write $path: $!\n";
    print($file @lines) && close($file) or die "cannot write $path: $!\n";
    rename("$path~", $path) or die "cannot write $path: $!\n";
}

sub forget_activation ($cluster, $disk) { unlink(record($cluster, $disk)) }

sub postpone_check ($cluster, $disk) { utime(undef, undef, record($cluster, $disk)) }

# Returns whether the processes that have activated a disk have ended. A guest may still use it.
sub is_abandoned ($cluster, $disk) {
    my $path = record($cluster, $disk);
    my $changed = (stat $path)[9] // return 0;
    return abs(time - $changed) >= GRACE_PERIOD && !live_processes($path);
}

sub abandoned_disks ($cluster) {
    opendir(my $entries, directory($cluster)) or return;
    my @disks = map { eval { parse_disk(split('@', $_, 2)) } // () } readdir($entries);
    return grep { is_abandoned($cluster, $_) } @disks;
}

1;
