// The kinds of rules about tags, and their routes. Default rules are retention rules that belong to no project.
import { allPages, api, type Api } from '@/api/client';
import { shortDigest } from '@/frame/format';
import { projectPath } from '../project';

export type RuleKind = 'retention' | 'immutable' | 'defaults';
export type Rule = Api['ImmutableRuleInfo'] & Partial<Api['RetentionRuleInfo']>;

const RETENTION = '/projects/{project_name_or_id}/retention-rules';
const IMMUTABLE = '/projects/{project_name_or_id}/immutable-rules';
const DEFAULTS = '/retention-rules';

export const RESOURCES = { retention: 'tag-retention', immutable: 'immutable-tag', defaults: 'configuration' } as const;

export const verdictName = ({ repository, tags, digest }: Api['RetentionVerdict']) =>
  tags.length ? `${repository}:${tags.join(', ')}` : `${repository}@${shortDigest(digest)}`;

export function loadRules(kind: RuleKind, project: string): Promise<Rule[]> {
  if (kind === 'defaults') return allPages((query) => api.GET(DEFAULTS, { params: { query } }));
  const { path } = projectPath(project);
  return kind === 'retention'
    ? allPages((query) => api.GET(RETENTION, { params: { path, query } }))
    : allPages((query) => api.GET(IMMUTABLE, { params: { path, query } }));
}

const defaultRule = (id: number) => ({ path: { default_retention_rule_id: String(id) } });

export function saveRule(kind: RuleKind, project: string, id: number | undefined, body: Api['RetentionRuleReq']) {
  if (kind === 'defaults') {
    return id === undefined
      ? api.POST(DEFAULTS, { body })
      : api.PUT(`${DEFAULTS}/{default_retention_rule_id}`, { params: defaultRule(id), body });
  }
  const { path } = projectPath(project);
  if (id === undefined) return api.POST(kind === 'retention' ? RETENTION : IMMUTABLE, { params: { path }, body });
  return kind === 'retention'
    ? api.PUT(`${RETENTION}/{retention_rule_id}`, {
        params: { path: { ...path, retention_rule_id: String(id) } },
        body,
      })
    : api.PUT(`${IMMUTABLE}/{immutable_rule_id}`, {
        params: { path: { ...path, immutable_rule_id: String(id) } },
        body,
      });
}

export function deleteRule(kind: RuleKind, project: string, id: number) {
  if (kind === 'defaults') return api.DELETE(`${DEFAULTS}/{default_retention_rule_id}`, { params: defaultRule(id) });
  const { path } = projectPath(project);
  return kind === 'retention'
    ? api.DELETE(`${RETENTION}/{retention_rule_id}`, { params: { path: { ...path, retention_rule_id: String(id) } } })
    : api.DELETE(`${IMMUTABLE}/{immutable_rule_id}`, { params: { path: { ...path, immutable_rule_id: String(id) } } });
}
