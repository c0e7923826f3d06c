package PVE::Storage::Custom::PStorage::Access;

# Decides which hosts can access a disk. An active disk is attached to this host and mapped to a
# device. An active snapshot is only mapped.
#
# Proxmox VE often leaves a disk active after it has used it, and it starts a failed node's guests
# elsewhere without deactivating anything. The node that owns a guest therefore detaches the other
# hosts. The target of a live migration does not own the guest yet, so it joins the source instead.

use v5.36;

use Exporter qw(import);
use List::Util qw(first);

use PVE::Storage::Custom::PStorage::Activations;
use PVE::Storage::Custom::PStorage::Device;
use PVE::Storage::Custom::PStorage::Host;
use PVE::Storage::Custom::PStorage::Process qw(in_background undo_on_error);

our @EXPORT = qw(activate deactivate deactivate_idle_disks is_shared release);

# Returns the state of this host's attachment, or "none" if it has never had one.
my sub local_state ($attachments) {
    my $attachment = first { $_->{local} } @$attachments;
    return $attachment ? $attachment->{state} : 'none';
}

my sub other_hosts ($attachments) {
    return map { $_->{host_id} } grep { !$_->{local} && $_->{state} ne 'detached' } @$attachments;
}

# Without an attachment, a device is stale and cannot be flushed. Either this host was fenced, or
# the device belongs to a deleted volume of the same name.
my sub is_attached ($attachments) { return local_state($attachments // []) eq 'attached' }

my sub may_write ($attachments) {
    return first { $_->{local} && $_->{state} eq 'attached' && !$_->{read_only} } @$attachments;
}

# An administrator marks a disk that several guests share by setting multi-attach=on.
sub is_shared ($cluster, $disk) {
    return $cluster->existing_volume($disk->{name})->{multi_attach};
}

# Returns whether the disk's name does not identify the node that is entitled to it. Only then is a
# host fenced for not answering. Otherwise a migration that coincides with a restart of the source's
# targetd would take the disk from the running guest.
my sub has_no_owner ($cluster, $disk) {
    return 0 if $disk->{is_base};
    return guest_location($disk->{vmid}) eq 'nowhere' || is_shared($cluster, $disk);
}

# Fences other hosts if this node owns the disk's guest.
my sub evict ($cluster, $disk, @hosts) {
    return if !@hosts || is_shared($cluster, $disk) || guest_location($disk->{vmid}) ne 'here';
    $cluster->run(['detach', '--force', "--host=$_", $cluster->path($disk->{name})]) for @hosts;
}

# A node can be cut off or stall while it starts a guest, which is then recovered elsewhere. That
# recovery fences only the hosts that are attached, so a node must check after it has attached.
my sub check_not_replaced ($cluster, $disk, $was_owner) {
    my $refusal = 'cannot activate ' . $cluster->export($disk);
    die "$refusal: this node has no Proxmox VE quorum\n" if !has_quorum();
    die "$refusal: guest $disk->{vmid} is no longer on this node\n"
        if $was_owner && guest_location($disk->{vmid}) ne 'here';
}

my sub map_export ($cluster, $export, @arguments) {
    my $servers = join(',', front_end_addresses($cluster->name));
    map_device($export, '--cluster=' . $cluster->name, "--server=$servers", @arguments);
}

my sub activate_volume ($cluster, $disk, $was_owner) {
    my $volume = $cluster->export($disk);
    my $attachments = $cluster->attachments($disk) // $cluster->missing($disk->{name});
    my $mapping = mapping($volume);
    if ($mapping && !is_attached($attachments)) {
        # This fails while the guest that was fenced still has the old device open. It must not
        # reach the volume through the new attachment.
        unmap_device($volume, discard => 1);
        undef $mapping;
    }
    if ($disk->{is_base} && may_write($attachments) && !($mapping && is_open($mapping))) {
        # Older versions attached templates for writing.
        unmap_device($volume);
        $cluster->run(['detach', $volume]);
        undef $mapping;
    }
    check_not_replaced($cluster, $disk, $was_owner) if !$mapping;

    # If the device is open, the guest is running here and may be migrating to the other host.
    # Templates are read by any node.
    my @others = other_hosts($attachments);
    evict($cluster, $disk, @others)
        if @others && !$disk->{is_base} && !($mapping && is_open($mapping));

    my @fence = @others && has_no_owner($cluster, $disk) ? '--fence-dead' : ();
    # A write to a template would reach its full clones and backups, but not its linked clones.
    my @mode = $disk->{is_base} ? '--read-only' : ();
    my $attach_and_map = sub {
        $cluster->run(['attach', @fence, @mode, $volume]) if @fence || !$mapping;
        check_not_replaced($cluster, $disk, $was_owner) if !$mapping;
        map_export($cluster, $volume, '--while-attached') if !$mapping || !$mapping->{kept};
    };
    my $undo = sub {
        return if $mapping;
        unmap_device($volume, discard => 1);
        $cluster->run(['detach', $volume]);
    };
    undo_on_error($attach_and_map, $undo);
}

# Another node can replace a snapshot with one of the same name, as each container backup does. A
# file therefore records the UUID of the snapshot that the device shows.
my sub activate_snapshot ($cluster, $disk) {
    my $export = $cluster->export($disk);
    my $uuid = $cluster->existing_snapshot($disk)->{uuid};
    my $record = state_file($export, 'snapshot');
    if ((readlink($record) // '') ne $uuid) {
        unmap_device($export, discard => 1);
        unlink($record);
        symlink($uuid, $record) or die "cannot create $record: $!\n";
    }
    my $mapping = mapping($export);
    map_export($cluster, $export) if !$mapping || !$mapping->{kept};
}

sub activate ($cluster, $disk) {
    my $was_owner = guest_location($disk->{vmid}) eq 'here';
    check_membership($cluster->name);
    start_front_end();
    my $lock = lock_device($cluster->export($disk));
    note_activation($cluster, $disk);
    return $disk->{snapshot}
        ? activate_snapshot($cluster, $disk)
        : activate_volume($cluster, $disk, $was_owner);
}

my sub deactivate_locked ($cluster, $disk, %options) {
    my $export = $cluster->export($disk);
    my $attachments;
    if ($disk->{snapshot}) {
        unmap_device($export);
        unlink(state_file($export, 'snapshot'));
    } else {
        $attachments = $cluster->attachments($disk);
        unmap_device($export, discard => $options{discard} || !is_attached($attachments));
        $cluster->run(['detach', $export])
            if local_state($attachments // []) !~ /\A(?:none|detached)\z/;
    }
    forget_activation($cluster, $disk);
    return other_hosts($attachments // []);
}

# Makes a disk inactive on this host. It fails if the device is in use, or if its writes cannot be
# flushed, unless the option discard is set. Returns the other hosts to which the disk is attached.
sub deactivate ($cluster, $disk, %options) {
    my $lock = lock_device($cluster->export($disk));
    return deactivate_locked($cluster, $disk, %options);
}

my sub deactivate_if_idle ($cluster, $disk, $mapping) {
    my $lock = lock_device($cluster->export($disk));
    return if !is_abandoned($cluster, $disk);
    postpone_check($cluster, $disk);
    return if $mapping && ($mapping->{has_descriptor} || is_mounted($mapping->{device}));
    deactivate_locked($cluster, $disk);
}

# Deactivates the disks that finished tasks have left active, and that nothing has open. They would
# count as being in use, and so prevent a failover or the maintenance of this host. It returns at
# once, and a disk that cannot be deactivated is tried again by a later call.
sub deactivate_idle_disks ($cluster) {
    my @disks = abandoned_disks($cluster) or return;
    in_background(state_file($cluster->path(''), 'idle'), sub {
        my %mappings = mappings_with_users();
        eval { deactivate_if_idle($cluster, $_, $mappings{ $cluster->export($_) }) } for @disks;
    });
}

# Prepares a disk for an operation that requires it to be unused: a rollback, a rename or a
# deletion. Proxmox VE does not deactivate a disk before any of these.
sub release ($cluster, $disk, %options) {
    my $volume = { %$disk, snapshot => undef };
    my @others = deactivate($cluster, $volume, %options);
    deactivate($cluster, { %$disk, snapshot => $_ }) for mapped_snapshots($cluster->export($volume));
    evict($cluster, $volume, @others);
}

1;
