// What the pages about users have in common.
import type { Api } from '@/api/client';
import t from '@text/access';

export type User = Api['UserResp'];

/** The administrator that every mesh has. It needs no e-mail address, and can't be demoted, disabled or deleted. */
export const isBuiltIn = (user: User) => user.user_id === 1;

/** An administrator, by appointment or through a group of an identity source. */
export const administers = (user: User) => user.sysadmin_flag || user.admin_role_in_auth;

/** The options of a request about a user. */
export const about = (user: User) => ({ params: { path: { user_id: String(user.user_id) } } });

export function signsInAt(user: User): string {
  if (user.login_at.length) return t.users.atNamed(user.login_at);
  return administers(user) ? t.users.atAuthorities : t.users.atOwnProjects;
}

export function rightsOf(user: User): string {
  if (user.admin_role_in_auth) return t.users.throughGroup;
  return user.sysadmin_flag ? t.users.everything : t.users.asMember;
}
