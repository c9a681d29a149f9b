// Adds members and grants, for the form and for undoing a removal.
import { api, type Api } from '@/api/client';

export const PROJECT_ADMIN = 1;

/** Whether no other member administers the project. */
export const isLastAdministrator = ({ id }: Api['ProjectMemberEntity'], all: Api['ProjectMemberEntity'][]) =>
  all
    .filter(({ role_id }) => role_id === PROJECT_ADMIN)
    .map((it) => it.id)
    .join() === String(id);

export function addMember(project: string, member: Omit<Api['GrantReq'], 'repository'>) {
  const { entity_type, entity_name: name, role_id } = member;
  const who = entity_type === 'g' ? { member_group: { group_name: name } } : { member_user: { username: name } };
  const path = { project_name_or_id: project };
  return api.POST('/projects/{project_name_or_id}/members', { params: { path }, body: { role_id, ...who } });
}

export function addGrant(project: string, { entity_type, entity_name, repository, role_id }: Api['GrantReq']) {
  return api.POST('/mesh/projects/{project_name_or_id}/grants', {
    params: { path: { project_name_or_id: project } },
    body: { entity_type, entity_name, repository, role_id },
  });
}
