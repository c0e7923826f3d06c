package PVE::Storage::Custom::PStoragePlugin;

# The Proxmox VE storage plugin for pstorage. This module adapts the storage API to the modules in
# PStorage/, which do the work. See docs/internals/proxmox.md for the design.
#
# Each signature ends with "@", because new versions of the API append arguments.

use v5.36;

use List::Util qw(max min);

use PVE::Storage::Custom::PStorage::Access;
use PVE::Storage::Custom::PStorage::Cluster;
use PVE::Storage::Custom::PStorage::Device;
use PVE::Storage::Custom::PStorage::Disks;
use PVE::Storage::Custom::PStorage::Host;
use PVE::Storage::Custom::PStorage::Names;
use PVE::Storage::Custom::PStorage::Snapshots;
use PVE::Storage::Custom::PStorage::Stream;

use base qw(PVE::Storage::Plugin);

use constant {
    NEWEST_API => 15,
    STREAM_FORMAT => 'raw+size',
};

push @PVE::Storage::Plugin::SHARED_STORAGE, type();

# The number of seconds in which status gives up. pvestatd polls all storages in one loop.
use constant STATUS_TIMEOUT => 1.5;

my %FEATURES = (
    snapshot => { current => 1, snap => 1 },
    clone => { base => 1, snap => 1 },
    template => { current => 1 },
    copy => { base => 1, current => 1, snap => 1 },
    sparseinit => { base => 1, current => 1 },
    rename => { current => 1 },
);

my sub cluster ($storeid, $scfg) {
    return PVE::Storage::Custom::PStorage::Cluster->new($storeid, $scfg);
}

# Configuration

# Proxmox VE rejects a plugin with a newer API than its own, and warns about an older one.
sub api (@) {
    my $host_api = PVE::Storage->can('APIVER');
    return min(NEWEST_API, $host_api ? $host_api->() : NEWEST_API);
}

sub type (@) { return 'pstorage' }

sub plugindata (@) {
    return {
        content => [{ images => 1, rootdir => 1 }, { images => 1, rootdir => 1 }],
        format => [{ raw => 1 }, 'raw'],
        'sensitive-properties' => {},
    };
}

# All plugins share one namespace for their properties.
sub properties (@) {
    return {
        'pstorage-cluster' => {
            description => 'The name of the pstorage cluster.',
            type => 'string',
        },
        'pstorage-directory' => {
            description => 'The pstorage directory for the disks. The default is the storage ID.',
            type => 'string',
        },
    };
}

sub options (@) {
    return {
        'pstorage-cluster' => { fixed => 1 },
        'pstorage-directory' => { fixed => 1, optional => 1 },
        map { $_ => { optional => 1 } } qw(bwlimit content disable nodes shared),
    };
}

# Storage

# Proxmox VE would take each disk in a common directory for an unused disk of the other storage.
my sub check_directory_is_unused ($storeid, $cluster) {
    my $storages = PVE::Storage::config()->{ids};
    for my $id (grep { $_ ne $storeid } sort keys %$storages) {
        next if ($storages->{$id}{'pstorage-cluster'} // '') ne $cluster->name;
        my $directory = $storages->{$id}{'pstorage-directory'} // $id;
        die "the directory '$directory' is in use by the storage '$id'; choose another one"
            . " with --pstorage-directory\n"
            if $directory eq $cluster->directory;
    }
}

# Existing disks are legitimate if the storage was removed and is being added again.
my sub warn_about_disks ($cluster) {
    return if !grep { is_disk_name($_->{name}) } $cluster->volumes;
    warn "the directory '" . $cluster->directory . "' already contains disks; if another"
        . " Proxmox VE cluster uses it, remove this storage before you use it\n";
}

sub on_add_hook ($class, $storeid, $scfg, @) {
    my $cluster = cluster($storeid, $scfg);
    check_directory_is_unused($storeid, $cluster);
    return if !uses_storage($scfg);
    check_membership($cluster->name);
    $cluster->create_directory;
    warn_about_disks($cluster);
    start_front_end(enable => 1);
    return;
}

# This precedes every status call, so it must not wait for the cluster.
sub activate_storage ($class, $storeid, $scfg, @) {
    check_membership(cluster($storeid, $scfg)->name);
    return 1;
}

sub deactivate_storage (@) { return 1 }

sub status ($class, $storeid, $scfg, @) {
    my $cluster = cluster($storeid, $scfg)->within(STATUS_TIMEOUT);
    my ($total, $free) = $cluster->run(['stat'])->{allocatable}->@{qw(total free)};
    eval { deactivate_idle_disks(cluster($storeid, $scfg)) };
    my $used = $total - $free;
    for my $quota ($cluster->quotas) {
        my $left = max(0, $quota->{limit} - $quota->{used});
        ($total, $free, $used) = ($quota->{limit}, $left, $quota->{used}) if $left < $free;
    }
    eval { delete_orphans($cluster, quick => 1) };    # in the time that is left
    return ($total, $free, $used, 1);
}

sub get_identity ($class, $scfg, $storeid, @) {
    return cluster($storeid, $scfg)->run(['stat'])->{cluster_id};
}

# Disks

sub parse_volname ($class, $volname, @) {
    my $disk = parse_disk($volname);
    return ('images', $disk->@{qw(name vmid base base_vmid is_base)}, 'raw');
}

sub list_images ($class, $storeid, $scfg, $vmid = undef, $vollist = undef, $cache = undef, @) {
    my $volumes = $cache->{pstorage}{$storeid} //= [remaining_volumes(cluster($storeid, $scfg))];
    my %wanted = map { $_ => 1 } @{ $vollist // [] };
    my @images;
    for my $volume (grep { is_disk_name($_->{name}) } @$volumes) {
        my $volname = volname_of($volume);
        my $owner = parse_disk($volname)->{vmid};
        next if $vollist ? !$wanted{"$storeid:$volname"} : defined($vmid) && $owner != $vmid;
        push @images, {
            volid => "$storeid:$volname",
            vmid => $owner,
            format => 'raw',
            size => $volume->{size},
            used => used_bytes($volume),
            ctime => $volume->{created_unix},
        };
    }
    return \@images;
}

sub volume_size_info ($class, $scfg, $storeid, $volname, $timeout = undef, @) {
    my $cluster = cluster($storeid, $scfg);
    $cluster = $cluster->within($timeout) if $timeout;
    my $disk = parse_disk($volname);
    my $volume = $cluster->existing_volume($disk->{name});
    return $volume->{size} if !wantarray;
    return ($volume->{size}, 'raw', used_bytes($volume), $disk->{base}, $volume->{created_unix});
}

sub volume_has_feature ($class, $scfg, $feature, $storeid, $volname, $snapname = undef, @) {
    my $state = length($snapname) ? 'snap' : parse_disk($volname)->{is_base} ? 'base' : 'current';
    return ($FEATURES{$feature} // {})->{$state};
}

sub alloc_image ($class, $storeid, $scfg, $vmid, $format, $name, $kib, @) {
    die "unsupported format '$format': pstorage disks are always raw\n" if $format ne 'raw';
    return create_disk(cluster($storeid, $scfg), $vmid, $name, $kib * 1024);
}

sub clone_image ($class, $scfg, $storeid, $volname, $vmid, $snapname = undef, @) {
    return clone_disk(cluster($storeid, $scfg), parse_disk($volname, $snapname), $vmid);
}

sub create_base ($class, $storeid, $scfg, $volname, @) {
    return create_template(cluster($storeid, $scfg), parse_disk($volname));
}

sub rename_volume ($class, $scfg, $storeid, $volname, $vmid, $name = undef, @) {
    return "$storeid:" . rename_disk(cluster($storeid, $scfg), parse_disk($volname), $vmid, $name);
}

sub volume_resize ($class, $scfg, $storeid, $volname, $size, $running = 0, $snapname = undef, @) {
    die "cannot resize a snapshot\n" if length($snapname);
    resize_disk(cluster($storeid, $scfg), parse_disk($volname), $size);
    return 1;
}

sub free_image ($class, $storeid, $scfg, $volname, @) {
    delete_disk(cluster($storeid, $scfg), parse_disk($volname));
    return;
}

# Devices

sub path ($class, $scfg, $volname, $storeid, $snapname = undef, @) {
    my $disk = parse_disk($volname, $snapname);
    my $path = device_path(cluster($storeid, $scfg)->export($disk));
    return wantarray ? ($path, $disk->{vmid}, 'images') : $path;
}

# The inherited method fails for an inactive disk, which "qm showcmd" has to describe too.
sub qemu_blockdev_options ($class, $scfg, $storeid, $volname, $machine = undef, $opts = undef, @) {
    my $path = $class->path($scfg, $volname, $storeid, $opts->{'snapshot-name'});
    return { driver => 'host_device', filename => $path };
}

sub activate_volume ($class, $storeid, $scfg, $volname, $snapname = undef, @) {
    activate(cluster($storeid, $scfg), parse_disk($volname, $snapname));
    return 1;
}

sub deactivate_volume ($class, $storeid, $scfg, $volname, $snapname = undef, @) {
    deactivate(cluster($storeid, $scfg), parse_disk($volname, $snapname));
    return 1;
}

sub map_volume ($class, $storeid, $scfg, $volname, $snapname = undef, @) {
    $class->activate_volume($storeid, $scfg, $volname, $snapname);
    return scalar $class->path($scfg, $volname, $storeid, $snapname);
}

sub unmap_volume ($class, @args) { return $class->deactivate_volume(@args) }

# Snapshots

# A container's file system is mounted on the host, whose page cache a snapshot does not include.
sub volume_snapshot_needs_fsfreeze (@) { return 1 }

sub volume_snapshot ($class, $scfg, $storeid, $volname, $snapname, @) {
    create_snapshot(cluster($storeid, $scfg), parse_snapshot($volname, $snapname));
    return;
}

sub volume_snapshot_delete ($class, $scfg, $storeid, $volname, $snapname, @) {
    delete_snapshot(cluster($storeid, $scfg), parse_snapshot($volname, $snapname));
    return;
}

sub volume_rollback_is_possible ($class, $scfg, $storeid, $volname, $snapname, @) {
    cluster($storeid, $scfg)->existing_snapshot(parse_snapshot($volname, $snapname));
    return 1;
}

sub volume_snapshot_rollback ($class, $scfg, $storeid, $volname, $snapname, @) {
    roll_back(cluster($storeid, $scfg), parse_snapshot($volname, $snapname));
    return;
}

sub volume_snapshot_info ($class, $scfg, $storeid, $volname, @) {
    my %info;
    for my $snapshot (cluster($storeid, $scfg)->snapshots(parse_disk($volname))) {
        $info{ $snapshot->{name} } = {
            id => $snapshot->{uuid},
            timestamp => $snapshot->{created_unix},
            'virtual-size' => $snapshot->{size},
        };
    }
    return \%info;
}

sub rename_snapshot (@) { die "pstorage cannot rename a snapshot\n" }

# Streams

sub volume_export_formats ($class, $scfg, $storeid, $volname, @selection) {
    my (undef, $base_snapshot, $with_snapshots) = @selection;
    return defined($base_snapshot) || $with_snapshots ? () : (STREAM_FORMAT);
}

sub volume_import_formats ($class, @args) { return $class->volume_export_formats(@args) }

my sub check_stream ($format, $base_snapshot, $with_snapshots) {
    die "unsupported stream format '$format': use " . STREAM_FORMAT . "\n"
        if $format ne STREAM_FORMAT;
    die "cannot transfer a disk with its snapshots or incrementally\n"
        if defined($base_snapshot) || $with_snapshots;
}

sub volume_export ($class, $scfg, $storeid, $fh, $volname, $format, @selection) {
    my ($snapname, $base_snapshot, $with_snapshots) = @selection;
    check_stream($format, $base_snapshot, $with_snapshots);
    export_disk(cluster($storeid, $scfg), parse_disk($volname, $snapname), $fh);
    return;
}

sub volume_import ($class, $scfg, $storeid, $fh, $volname, $format, @selection) {
    my (undef, $base_snapshot, $with_snapshots, $may_rename) = @selection;
    check_stream($format, $base_snapshot, $with_snapshots);
    my $name = import_disk(cluster($storeid, $scfg), parse_disk($volname), $fh, $may_rename);
    return "$storeid:$name";
}

1;
