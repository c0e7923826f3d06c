package PVE::Storage::Custom::PStorage::Disks;

# Creates, renames, resizes and deletes disks. Each function can be repeated after it was
# interrupted. A function that creates or renames a disk returns its name in Proxmox VE.

use v5.36;

use Exporter qw(import);
use List::Util qw(first min);
use POSIX qw(ceil);

use PVE::Storage::Custom::PStorage::Access qw(activate release);
use PVE::Storage::Custom::PStorage::Device qw(mapping wait_for_size);
use PVE::Storage::Custom::PStorage::Intents;
use PVE::Storage::Custom::PStorage::Names;
use PVE::Storage::Custom::PStorage::Process qw(undo_on_error);
use PVE::Storage::Custom::PStorage::Snapshots qw(create_snapshot delete_snapshot ensure_base_snapshot);

our @EXPORT = qw(
    clone_disk create_disk create_template delete_disk delete_orphans move_volume remaining_volumes
    rename_disk resize_disk used_bytes
);

use constant {
    SECTOR_SIZE => 512,
    # The number of seconds for which the request of a killed command might still take effect.
    REQUEST_LIFETIME => 300,
    # The label with the previous name of a disk, by which a repeated rename finds its result.
    RENAMED_LABEL => 'proxmox-renamed-from',
};

my sub whole_sectors ($bytes) {
    return checked('size', sprintf('%.0f', ceil($bytes / SECTOR_SIZE) * SECTOR_SIZE), qr/[0-9]+/);
}

my sub with_base ($disk, $name) { return join('/', $disk->{base} // (), $name) }

# After a rollback, the data is in chunks that "allocated" does not count.
sub used_bytes ($volume) {
    return min($volume->{allocated} + ($volume->{allocated_earlier} // 0), $volume->{size});
}

my sub has_changed ($cluster, $volume) {
    return used_bytes($volume)
        || $volume->{snapshot_count}
        || @{ $cluster->attachments($volume) // [] };
}

my sub intent_of ($volume) { return $volume->{labels}{ +INTENT_LABEL } // '' }

# If the call has stalled, another node may have deleted the volume and reused its name.
my sub remove_volume ($cluster, $volume, @options) {
    my $path = $cluster->path($volume->{name});
    $cluster->run(['rm', '--yes', "--if-uuid=$volume->{uuid}", @options, $path],
        unless => ['not_found']);
}

# Deletes the disk of an abandoned intent, unless the disk has been renamed or used since then.
my sub settle ($cluster, $intent, $volume) {
    if (!$volume || intent_of($volume) ne $intent->{id}) {
        return if $intent->{age} < REQUEST_LIFETIME;
    } elsif (is_partial($volume->{name})) {
        delete_disk($cluster, parse_disk($volume->{name}));
    } elsif (!has_changed($cluster, $volume)) {
        remove_volume($cluster, $volume);
    }
    end_intent($intent);
}

# Deletes the disks that killed or failed calls of this node have left. A disk that cannot be deleted
# is left for the next call. With $options{quick}, so are imports, which may still be mapped.
sub delete_orphans ($cluster, %options) {
    my @intents = grep { !$options{quick} || !is_partial($_->{name}) } abandoned_intents($cluster);
    return if !@intents;
    my %volumes = map { $_->{name} => $_ } $cluster->volumes;
    for my $intent (@intents) {
        return if $cluster->is_past_deadline;
        eval { settle($cluster, $intent, $volumes{ $intent->{name} }) };
    }
}

# Runs a command that creates a volume under an unused name, and then $finish, whose result it
# returns. The command can succeed although its reply is lost, so any failure deletes the volume.
# A disk without space is refused, because a copy to it would hang.
my sub create_volume ($cluster, $name, $command, $finish) {
    my $create = sub {
        my $intent = begin_intent($cluster, $name);
        my @options = ('--require-space', '--label=' . INTENT_LABEL . "=$intent->{id}");
        $cluster->run([@$command, @options], unless => ['exists'])
            // die "volume '$name' already exists\n";
        my $result = $finish->();
        end_intent($intent);
        return $result;
    };
    return undo_on_error($create, sub { delete_orphans($cluster) });
}

sub remaining_volumes ($cluster) {
    delete_orphans($cluster);
    return $cluster->volumes;
}

# Takes over a blank volume that an interrupted call on another node has left.
my sub adopt ($cluster, $volume, $size) {
    die "volume '$volume->{name}' already exists\n"
        if $volume->{over} || $volume->{size} != $size || has_changed($cluster, $volume);
    $cluster->run(['label', $cluster->path($volume->{name}), INTENT_LABEL . '-']);
}

# Creates a blank disk. If $finish is given, the disk is kept only if that function returns.
sub create_disk ($cluster, $vmid, $name, $bytes, $finish = undef) {
    my $size = whole_sectors($bytes);
    my @volumes = remaining_volumes($cluster);
    $name = length($name) ? own_name($name, $vmid) : free_name($vmid, @volumes);
    $finish //= sub { $name };
    if (my $volume = first { $_->{name} eq $name } @volumes) {
        adopt($cluster, $volume, $size);
        return $finish->();
    }
    $cluster->create_directory if !@volumes;
    return create_volume($cluster, $name, ['create', "--size=$size", $cluster->path($name)], $finish);
}

# Creates a linked clone of a template or of a snapshot.
sub clone_disk ($cluster, $disk, $vmid) {
    die "only a template or a snapshot can have linked clones, but '$disk->{name}' is neither\n"
        if !$disk->{is_base} && !$disk->{snapshot};
    my $name = free_name($vmid, remaining_volumes($cluster));
    my $source = $cluster->export({ %$disk, snapshot => $disk->{snapshot} // BASE_SNAPSHOT });
    my @clone = ('clone', $source, $cluster->path($name));
    if (!$disk->{snapshot}) {
        # The template may have been enlarged since its snapshot was taken.
        my $size = $cluster->existing_volume($disk->{name})->{size};
        ensure_base_snapshot($cluster, $disk);
        push @clone, "--size=$size", '--label=' . BASE_LABEL . "=$disk->{name}";
    }
    my $volname = $disk->{snapshot} ? $name : "$disk->{name}/$name";
    return create_volume($cluster, $name, \@clone, sub { $volname });
}

# Renames a volume. If the reply is lost, it finds out whether the rename took effect, because the
# guest's configuration would otherwise keep a name that no longer exists.
sub move_volume ($cluster, $from, $to) {
    my $uuid = $cluster->existing_volume($from)->{uuid};
    return if eval { $cluster->run(['rename', $cluster->path($from), $cluster->path($to)]) };
    my $error = $@;
    my $result = eval { $cluster->volume($to) };
    die $error if !$result || $result->{uuid} ne $uuid;
}

# The snapshot precedes the rename, so that every volume with a template's name can be cloned.
sub create_template ($cluster, $disk) {
    die "volume '$disk->{name}' is already a template\n" if $disk->{is_base};
    my $name = $disk->{name} =~ s/\Avm-/base-/r;
    if ($cluster->volume($name)) {
        die "volume '$name' already exists\n" if $cluster->volume($disk->{name});
        return with_base($disk, $name);    # renamed by an interrupted call
    }
    release($cluster, $disk);
    my $snapshot = { %$disk, snapshot => BASE_SNAPSHOT };
    create_snapshot($cluster, $snapshot);
    undo_on_error(sub { move_volume($cluster, $disk->{name}, $name) },
        sub { delete_snapshot($cluster, $snapshot) });
    return with_base($disk, $name);
}

sub rename_disk ($cluster, $disk, $vmid, $name) {
    die "cannot rename the template '$disk->{name}'\n" if $disk->{is_base};
    $name = own_name(parse_disk($name)->@{qw(name vmid)}) if length($name);
    my @volumes = $cluster->volumes;
    my @renamed = grep { ($_->{labels}{ +RENAMED_LABEL } // '') eq $disk->{name} } @volumes;
    if (!first { $_->{name} eq $disk->{name} } @volumes) {
        my $result = first { $name ? $_->{name} eq $name : $_->{name} =~ /\Avm-$vmid-/ } @renamed;
        return volname_of($result // $cluster->missing($disk->{name}));
    }
    $name ||= free_name($vmid, @volumes);
    die "volume '$name' already exists\n" if first { $_->{name} eq $name } @volumes;
    release($cluster, $disk);
    # An earlier disk may have had the same name.
    $cluster->run(['label', $cluster->path($_->{name}), RENAMED_LABEL . '-']) for @renamed;
    $cluster->run(['label', $cluster->path($disk->{name}), RENAMED_LABEL . "=$disk->{name}"]);
    move_volume($cluster, $disk->{name}, $name);
    return with_base($disk, $name);
}

# Returns when the device has grown too, because QEMU and resize2fs read its size next.
sub resize_disk ($cluster, $disk, $bytes) {
    my ($volume, $size) = ($cluster->export($disk), whole_sectors($bytes));
    $cluster->run(['resize', "--size=$size", $volume]);
    my $mapping = mapping($volume) // return;
    activate($cluster, $disk) if !$mapping->{kept};
    wait_for_size($volume, $size);
}

# The data remains for as long as a linked clone reads from one of the disk's snapshots.
sub delete_disk ($cluster, $disk) {
    my $original = $cluster->volume($disk->{name});
    release($cluster, $disk, discard => 1);    # In a full cluster, a flush would wait for space.
    return if !$original;
    my $volume = $cluster->export($disk);
    # An interrupted conversion to a template leaves this snapshot on an ordinary disk too.
    $cluster->run(['snapshot', 'unprotect', $volume . '@' . BASE_SNAPSHOT], unless => ['not_found']);
    remove_volume($cluster, $original, '--defer');
}

1;
