package PVE::Storage::Custom::PStorage::Snapshots;

# Creates, deletes and rolls back to snapshots. Each function takes a disk that stands for the
# snapshot, and can be repeated after it was interrupted.

use v5.36;

use Exporter qw(import);

use PVE::Storage::Custom::PStorage::Access qw(deactivate is_shared release);
use PVE::Storage::Custom::PStorage::Names qw(BASE_SNAPSHOT);
use PVE::Storage::Custom::PStorage::Process qw(undo_on_error);

our @EXPORT = qw(create_snapshot delete_snapshot ensure_base_snapshot roll_back);

# The label of the snapshots that the plugin has created.
use constant OWN_LABEL => 'proxmox-snapshot';

# The data remains for as long as a linked clone reads from the snapshot.
sub delete_snapshot ($cluster, $disk) {
    deactivate($cluster, $disk);    # A container backup leaves its snapshot active.
    my $snapshot = $cluster->export($disk);
    $cluster->run(['snapshot', 'unprotect', $snapshot], unless => ['not_found'])
        if $disk->{snapshot} eq BASE_SNAPSHOT;
    $cluster->run(['snapshot', 'delete', '--defer', '--yes', $snapshot], unless => ['not_found']);
}

# Proxmox VE never asks for a name that the guest's configuration contains, so a snapshot of that
# name was left by an interrupted call. It has to be replaced, because its data is out of date.
my sub delete_leftover ($cluster, $disk) {
    my $snapshot = $cluster->snapshot($disk);
    delete_snapshot($cluster, $disk) if $snapshot && $snapshot->{labels}{ +OWN_LABEL };
}

# On a shared disk, a snapshot of the same name may belong to another guest.
my sub check_replaceable ($cluster, $disk) {
    return if $disk->{snapshot} eq BASE_SNAPSHOT || !is_shared($cluster, $disk);
    die "the shared disk '$disk->{name}' already has a snapshot '$disk->{snapshot}'\n";
}

sub create_snapshot ($cluster, $disk) {
    if ($cluster->snapshot($disk)) {
        check_replaceable($cluster, $disk);
        delete_leftover($cluster, $disk);
    }
    my @create = ('snapshot', 'create', '--label=' . OWN_LABEL . '=yes', $cluster->export($disk));
    push @create, '--protected' if $disk->{snapshot} eq BASE_SNAPSHOT;
    undo_on_error(sub { $cluster->run(\@create) }, sub { delete_leftover($cluster, $disk) });
}

# Backups and mirrors carry no snapshots. A template is read-only, so a new snapshot equals the lost
# one. Another node may be creating it too, and may already use it, so it is never deleted here.
sub ensure_base_snapshot ($cluster, $template) {
    my $base = { %$template, snapshot => BASE_SNAPSHOT };
    return if $cluster->snapshot($base);
    my @create = ('snapshot', 'create', '--protected', '--label=' . OWN_LABEL . '=yes');
    $cluster->run([@create, $cluster->export($base)], unless => ['exists']);
}

sub roll_back ($cluster, $disk) {
    release($cluster, $disk);
    $cluster->run(['snapshot', 'rollback', '--yes', $cluster->export($disk)]);
}

1;
