// What the list of groups and their form have in common.
import { api, body, type Api } from '@/api/client';

export type Group = Api['UserGroup'] & Api['GroupMembers'];

/** The options of a request about a group. */
export const aboutGroup = (id: number) => ({ params: { path: { group_id: String(id) } } });

export const membersOf = (id: number) => body(api.GET('/mesh/usergroups/{group_id}/members', aboutGroup(id)));
