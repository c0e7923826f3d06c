package action

import "pstorage/admin"

var trashSteps = []step{
	{form: "create?name=kept&size=1G"},
	{form: "set-trash?volume=kept&trash=1h", says: "trash=1h"},
	{form: "remove?volume=kept", asks: "to the trash"},
	{form: "restore-trash?entry=trash-1&name=back", says: "restored back"},
	{form: "remove?volume=back", asks: "to the trash"},
	{form: "purge-trash?entry=trash-2", asks: "Permanently delete 1 entry", says: "purged trash-2"},
	{form: "restore-trash?entry=trash-2", code: admin.NotFound, says: "not in the trash"},
}
