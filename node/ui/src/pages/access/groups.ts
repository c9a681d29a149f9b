// What the list of groups and their form have in common.
import { api, body, type Api } from '@/api/client';

export type Group = Api['UserGroup'] & Api['GroupMembers'];

/** The options of a request about a group. */
export const aboutGroup = (id: number) => ({ params: { path: { group_id: String(id) } } });

export const membersOf = (id: number) => body(api.GET('/mesh/usergroups/{group_id}/members', aboutGroup(id)));

/** The first value of a distinguished name, without its escapes: `R&D, Berlin` for `cn=R&D\2C Berlin,dc=example`. */
export function shortName(group: string): string {
  const value = /^\w+=((?:\\.|[^\\,])+),/.exec(group)?.[1];
  const decode = (escapes: string) =>
    new TextDecoder().decode(Uint8Array.from(escapes.slice(1).split('\\'), (hex) => parseInt(hex, 16)));
  return value?.replace(/((?:\\[\da-f]{2})+)|\\(.)/gi, (_, escapes, letter) => letter ?? decode(escapes)) ?? group;
}
