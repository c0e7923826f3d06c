package PVE::Storage;

# A stand-in for the contract test. It passes each call to the plugin with the arguments in the
# order that the storage API prescribes. The trial "proxmox" runs the same scenarios through the
# real module.

use v5.36;

use PVE::Cluster;

use constant APIVER => 11;

use PVE::Storage::Custom::PStoragePlugin;

my $plugin = 'PVE::Storage::Custom::PStoragePlugin';
die "the plugin does not adopt the host's API version\n" if $plugin->api != APIVER;
die "the plugin's storages are not shared\n" if "@PVE::Storage::Plugin::SHARED_STORAGE" ne 'pstorage';

sub config () { return { ids => PVE::Cluster::read_json('storage.json') } }

# Calls a method whose leading arguments follow a pattern: c stands for the storage's
# configuration, s for its ID, v for the volume's name and f for the first further argument.
sub call ($method, $pattern, $cfg, $volid, @rest) {
    my ($storeid, $volname) = split(':', $volid, 2);
    my %value = (c => $cfg->{ids}{$storeid}, s => $storeid, v => $volname);
    $value{f} = shift(@rest) if $pattern =~ /f/;
    return $plugin->$method(@value{ split('', $pattern) }, @rest);
}

my %PATTERNS = (
    map_volume => 'scv',
    path => 'cvs',
    unmap_volume => 'scv',
    volume_export_formats => 'csv',
    volume_import_formats => 'csv',
    map { $_ => 'csv' } qw(
        rename_volume volume_resize volume_rollback_is_possible volume_size_info volume_snapshot
        volume_snapshot_delete volume_snapshot_info volume_snapshot_rollback
    ),
);
for my $method (keys %PATTERNS) {
    no strict 'refs';
    *$method = sub (@arguments) { return call($method, $PATTERNS{$method}, @arguments) };
}

sub volid ($source, $volname) { return ($source =~ s/:.*//r) . ":$volname" }

sub add_storage ($cfg, $storeid) {
    call($_, 'sc', $cfg, $storeid) for qw(on_add_hook activate_storage);
}

sub storage_info ($cfg) {
    my %info;
    for my $storeid (keys $cfg->{ids}->%*) {
        my @status = eval { call('activate_storage', 'sc', $cfg, $storeid) && call('status', 'sc', $cfg, $storeid) };
        warn $@ if $@;
        $info{$storeid}->@{qw(total avail used active)} = map { 0 + ($_ // 0) } @status[0 .. 3];
    }
    return \%info;
}

sub parse_volname ($cfg, $volid) { return call('parse_volname', 'v', $cfg, $volid) }

sub vdisk_list ($cfg, $storeid, @rest) { return { $storeid => call('list_images', 'sc', $cfg, $storeid, @rest) } }

sub vdisk_alloc ($cfg, $storeid, @rest) { return volid($storeid, call('alloc_image', 'sc', $cfg, $storeid, @rest)) }

sub vdisk_clone ($cfg, $volid, @rest) { return volid($volid, call('clone_image', 'csv', $cfg, $volid, @rest)) }

sub vdisk_create_base ($cfg, $volid) { return volid($volid, call('create_base', 'scv', $cfg, $volid)) }

sub vdisk_free ($cfg, $volid) { return call('free_image', 'scv', $cfg, $volid) }

sub activate_volumes ($cfg, $volids, @rest) { call('activate_volume', 'scv', $cfg, $_, @rest) for @$volids }

sub deactivate_volumes ($cfg, $volids, @rest) { call('deactivate_volume', 'scv', $cfg, $_, @rest) for @$volids }

sub volume_has_feature ($cfg, $feature, $volid, @rest) {
    return call('volume_has_feature', 'cfsv', $cfg, $volid, $feature, @rest);
}

sub volume_export ($cfg, $file, $volid, @rest) { return call('volume_export', 'csfv', $cfg, $volid, $file, @rest) }

sub volume_import ($cfg, $file, $volid, @rest) { return call('volume_import', 'csfv', $cfg, $volid, $file, @rest) }

1;
