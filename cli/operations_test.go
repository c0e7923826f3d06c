package cli

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"pstorage/admin/api"
	"pstorage/admin/console/action"
	"pstorage/cli/cmdutil"
)

// counterpart is how the console or the API offers the operation of a command, or why it does not.
type counterpart struct {
	name   string // a console action, a console page that begins with a slash, or an operation ID
	reason string
}

func at(name string) counterpart { return counterpart{name: name} }

// Reasons for a missing counterpart.
var (
	local        = counterpart{reason: "it acts on the files, devices or daemons of the host that runs it"}
	interactive  = counterpart{reason: "it is a terminal view of what another command reports"}
	streams      = counterpart{reason: "it transfers the data of a volume from or to the caller's files"}
	automatic    = counterpart{reason: "the cluster does it by itself for a registered repository"}
	partOfMove   = counterpart{reason: "it is a step of moving a target"}
	grantsAccess = counterpart{reason: "a stolen token or session must not be able to obtain or revoke other credentials"}
	stopsServers = counterpart{reason: "it stops the servers of the console and the API, which could not report its end"}
	beforeTrust  = counterpart{reason: "a client needs the CA before it can verify the API"}
	// owed is for commands that are older than this table. It must not get more uses.
	owed = counterpart{reason: "it has not been added yet"}
)

// maxOwed may only fall.
const maxOwed = 40

type operation struct{ console, api counterpart }

// operations has the commands that have a counterpart, or a different reason for each interface.
var operations = map[string]operation{
	"stat":        {at("/"), at("getStatus")},
	"top":         {interactive, interactive},
	"list-hosts":  {at("/hosts"), at("listHosts")},
	"get-event":   {at("/events"), at("listEvents")},
	"history":     {at("/"), owed},
	"get-config":  {at("/settings"), owed},
	"set-config":  {at("set-parameter"), owed},
	"task list":   {at("/tasks"), at("listTasks")},
	"task cancel": {at("cancel-task"), at("cancelTask")},

	"host list":        {at("/hosts"), at("getHostStatus")},
	"host maintenance": {at("start-maintenance"), at("startMaintenance")},
	"host remove":      {at("remove-host"), at("removeHost")},

	"create":      {at("create"), at("createVolume")},
	"ls":          {at("/volumes"), at("listVolumes")},
	"resize":      {at("resize"), at("resizeVolume")},
	"rename":      {at("rename"), at("renameVolume")},
	"rm":          {at("remove"), at("deleteVolume")},
	"mkdir":       {at("mkdir"), at("createDirectory")},
	"get-attr":    {at("/volume"), at("getVolume")},
	"set-attr":    {at("place"), at("updateVolume")},
	"label":       {at("label"), at("updateVolume")},
	"quota":       {owed, at("updateDirectory")},
	"attach":      {at("attach"), at("attachVolume")},
	"detach":      {at("detach"), at("detachVolume")},
	"attachments": {at("/volume"), at("listAttachments")},

	"recover-outdated": {at("recover-outdated"), at("recoverOutdated")},
	"recover-packed":   {at("recover-packed"), at("recoverPacked")},

	"claims list":  {at("claims"), at("listClaims")},
	"claims clear": {at("clear-claims"), at("clearClaims")},

	"trash list":    {at("/trash"), at("listTrash")},
	"trash restore": {at("restore-trash"), at("restoreTrashEntry")},
	"trash purge":   {at("purge-trash"), at("purgeTrashEntry")},

	"snapshot create":    {at("snapshot"), at("createSnapshot")},
	"snapshot delete":    {at("delete-snapshot"), at("deleteSnapshot")},
	"snapshot info":      {at("/volume"), at("getSnapshot")},
	"snapshot list":      {at("/volume"), at("listSnapshots")},
	"snapshot protect":   {at("protect"), at("updateSnapshot")},
	"snapshot unprotect": {at("unprotect"), at("updateSnapshot")},
	"snapshot rollback":  {at("switch"), at("rollBackVolume")},
	"snapshot schedule":  {at("schedule"), at("setSchedule")},
	"snapshot usage":     {at("growth"), at("listSnapshotUsage")},
	"clone":              {at("clone"), at("cloneSnapshot")},
	"accept-recovery":    {at("accept-recovery"), at("acceptRecovery")},
	"acknowledge-loss":   {at("acknowledge-loss"), at("acknowledgeLoss")},
	"flatten":            {at("flatten"), at("flattenVolume")},
	"export":             {at("export"), streams},
	"import":             {streams, streams},
	"convert":            {streams, streams},

	"backup create":          {at("backup"), at("createBackup")},
	"backup restore":         {at("restore"), at("restoreBackup")},
	"backup list":            {at("/repository"), at("listBackups")},
	"backup delete":          {owed, at("deleteBackup")},
	"backup jobs":            {at("/backups"), at("listTasks")},
	"backup init":            {at("create-repository"), owed},
	"backup repo add":        {at("attach-repository"), owed},
	"backup repo remove":     {at("remove-repository"), owed},
	"backup repo list":       {at("/backups"), at("listBackupRepositories")},
	"backup schedule list":   {at("/backups"), at("listBackupSchedules")},
	"backup schedule set":    {at("create-backup-schedule"), at("setBackupSchedule")},
	"backup schedule remove": {at("remove-backup-schedule"), at("deleteBackupSchedule")},
	"backup schedule run":    {at("run-backup-schedule"), at("runBackupSchedule")},

	"mirror status":  {at("/backups"), at("listMirrors")},
	"mirror peers":   {at("/backups"), at("listMirrorPeers")},
	"mirror create":  {at("create-mirror"), at("createMirror")},
	"mirror set":     {at("edit-mirror"), at("updateMirror")},
	"mirror sync":    {at("sync-mirror"), at("syncMirror")},
	"mirror demote":  {at("demote-mirror"), at("demoteMirror")},
	"mirror promote": {at("promote-mirror"), at("promoteMirror")},
	"mirror resync":  {at("resync-mirror"), at("resyncMirror")},
	"mirror clone":   {at("clone-mirror"), at("cloneMirror")},
	"mirror remove":  {at("remove-mirror"), at("deleteMirror")},

	"mirror invite":   {at("invite-peer"), grantsAccess},
	"mirror join":     {at("join-peer"), grantsAccess},
	"mirror set-peer": {at("edit-peer"), owed},
	"mirror unpair":   {at("unpair"), owed},

	"nbd export":              {at("nbd-export"), at("createExport")},
	"nbd unexport":            {at("nbd-unexport"), at("deleteExport")},
	"nbd unblock":             {at("nbd-unblock"), at("unblockNBDClient")},
	"nbd exports":             {at("/targets"), at("listExports")},
	"iscsi account-create":    {at("create-chap"), at("createCHAPAccount")},
	"iscsi account-delete":    {at("delete-chap"), at("deleteCHAPAccount")},
	"iscsi account-list":      {at("/targets"), at("listCHAPAccounts")},
	"iscsi account-set":       {at("set-chap"), at("updateCHAPAccount")},
	"iscsi create":            {at("create-target"), at("createTarget")},
	"iscsi delete":            {at("delete-target"), at("deleteTarget")},
	"iscsi list":              {at("/targets"), at("listTargets")},
	"iscsi set":               {at("edit-target"), at("updateTarget")},
	"iscsi start":             {at("start-target"), at("startTarget")},
	"iscsi stop":              {at("stop-target"), at("stopTarget")},
	"iscsi move":              {at("move-target"), at("moveTarget")},
	"iscsi register":          {partOfMove, partOfMove},
	"iscsi unregister":        {partOfMove, partOfMove},
	"iscsi sessions":          {at("/target"), owed},
	"iscsi group-create":      {at("create-group"), at("createHostGroup")},
	"iscsi group-delete":      {at("delete-group"), at("deleteHostGroup")},
	"iscsi group-list":        {at("/targets"), at("listHostGroups")},
	"iscsi group-set":         {at("edit-group"), at("updateHostGroup")},
	"iscsi lun-set":           {at("mask-lun"), at("updateLUN")},
	"iscsi lun-unblock":       {at("unblock-lun"), at("updateLUN")},
	"iscsi lun-add":           {at("add-lun"), at("addLUN")},
	"iscsi lun-del":           {at("delete-lun"), at("removeLUN")},
	"iscsi lun-grow":          {at("grow-lun"), owed},
	"iscsi snapshot-create":   {at("snapshot"), at("createSnapshot")},
	"iscsi snapshot-delete":   {at("delete-snapshot"), at("deleteSnapshot")},
	"iscsi snapshot-info":     {at("/volume"), at("getSnapshot")},
	"iscsi snapshot-list":     {at("/volume"), at("listSnapshots")},
	"iscsi snapshot-rollback": {at("switch"), at("rollBackVolume")},
	"iscsi snapshot-schedule": {at("schedule"), at("setSchedule")},

	"shaman stat":           {at("/hosts"), at("listHosts")},
	"shaman top":            {interactive, interactive},
	"shaman drain":          {at("drain"), at("drainHost")},
	"shaman undrain":        {at("undrain"), at("undrainHost")},
	"shaman move-to":        {at("move"), at("moveTarget")},
	"shaman cleanup-broken": {at("retry"), owed},
	"shaman get-roles":      {owed, at("getHost")},
	"shaman get-config":     {at("/settings"), owed},
	"shaman set-config":     {at("set-parameter"), owed},
	"disk acknowledge":      {at("acknowledge-disk"), at("acknowledgeDisk")},
	"disk list":             {at("/disks"), at("getStatus")},
	"rm-cs":                 {at("release"), owed},
	"rm-mds":                {at("remove-mds"), owed},

	"make-token":             {at("add-host"), grantsAccess},
	"api-token create":       {at("create-token"), grantsAccess},
	"api-token list":         {at("/tokens"), grantsAccess},
	"api-token revoke":       {at("revoke-token"), grantsAccess},
	"console account-create": {at("create-account"), grantsAccess},
	"console account-delete": {at("delete-account"), grantsAccess},
	"console account-list":   {at("/accounts"), grantsAccess},
	"console account-set":    {at("set-password"), grantsAccess},
	"console authority":      {at("/authority.crt"), beforeTrust},
}

// commandLineOnly has the other commands, comma-separated.
var commandLineOnly = map[counterpart]string{
	local: `up, mdsd, csd, targetd, hotplugd, csi, csi-datapath, csi-evictor, backup serve, mount, nbd map, nbd unmap, nbd list, nbd list-exports,
		vhost export, vhost unexport, vhost exports,
		init, join, make-mds, make-cs, configure-mds, configure-cs, list-services, restart-services, host-id, auth-node, shaman join, shaman sync,
		disk add, disk replace, disk remove, disk detach, disk grow, host clean, unlock,
		disk-key create, disk-key import, disk-key export, disk-key status, disk-key rotate, disk-key prune,
		prepare-drive, advise-configuration, hwflush-check, cs-check, cs-dump, cs-export, cs-recover, mds-dump, mds-recover,
		discover, export-check, sign-license, version`,
	grantsAccess: `console link, list-tokens, revoke-token, revoke-node, require-auth, encrypt-data, rotate-ca,
		require-encryption,
		set-password`,
	stopsServers: `shutdown`,
	automatic:    `backup renew-locks`,
	owed: `backup check, backup prune, backup repo set,
		shaman add, shaman del, shaman info, shaman leave, shaman list-supported-roles, shaman move-from, shaman set, shaman set-roles,
		scrub, divergence dump, divergence list, divergence resolve, make-report, upgrade-check, list-nodes,
		view-license, load-license, update-license, rm-license`,
}

func allOperations() map[string]operation {
	all := maps.Clone(operations)
	for reason, list := range commandLineOnly {
		for name := range strings.SplitSeq(list, ",") {
			all[strings.TrimSpace(name)] = operation{reason, reason}
		}
	}
	return all
}

// commandsBelow returns the visible commands that do something. Those of ploop all work on local
// files and devices, and those of nvme are the operations of iscsi.
func commandsBelow(cmd *cobra.Command) (names []string) {
	for _, sub := range cmd.Commands() {
		switch {
		case !sub.IsAvailableCommand() || sub.Name() == "ploop" || sub.Name() == "nvme":
		case sub.HasSubCommands():
			names = append(names, commandsBelow(sub)...)
		default:
			names = append(names, strings.TrimPrefix(sub.CommandPath(), cmdutil.ProgramName+" "))
		}
	}
	return names
}

func TestAClusterOperationReachesTheCommandLineTheConsoleAndTheAPI(t *testing.T) {
	document := httptest.NewRecorder()
	api.New(api.Config{}).ServeHTTP(document, httptest.NewRequest(http.MethodGet, "https://test"+api.Prefix+"/openapi.json", nil))
	pages, err := os.ReadFile("../admin/console/routes.go")
	if err != nil {
		t.Fatal(err)
	}
	all, commands, owedCount := allOperations(), commandsBelow(Root(&cmdutil.Env{})), 0
	for _, name := range commands {
		if _, listed := all[name]; !listed {
			t.Errorf("%s: add a console action and an API route, and list them in operations, or state why there are none", name)
		}
	}
	for name, o := range all {
		if !slices.Contains(commands, name) {
			t.Errorf("%s: there is no such command", name)
		}
		isPage := o.console.name != "" && strings.Contains(string(pages), `"GET `+o.console.name)
		if o.console.reason == "" && !isPage && action.Find(o.console.name) == nil {
			t.Errorf("%s: the console has no action or page %q", name, o.console.name)
		}
		if o.api.reason == "" && !strings.Contains(document.Body.String(), `"operationId":"`+o.api.name+`"`) {
			t.Errorf("%s: the API has no operation %q", name, o.api.name)
		}
		if o.console == owed || o.api == owed {
			owedCount++
		}
	}
	if owedCount != maxOwed {
		t.Errorf("%d commands are owed a counterpart, but maxOwed is %d; a new command cannot be one of them", owedCount, maxOwed)
	}
}
