resource "harbor_config_auth" "main" {
  auth_mode             = "ldap_auth"
  ldap_url              = replace(var.url, "http://", "ldaps://")
  ldap_search_dn        = "cn=reader,dc=example,dc=org"
  ldap_search_password  = "reader-password"
  ldap_base_dn          = "ou=people,dc=example,dc=org"
  ldap_uid              = "uid"
  ldap_scope            = "subtree"
  ldap_verify_cert      = true
  ldap_group_base_dn    = "ou=groups,dc=example,dc=org"
  ldap_group_filter     = "objectclass=groupOfNames"
  ldap_group_gid        = "cn"
  ldap_group_admin_dn   = "cn=admins,ou=groups,dc=example,dc=org" # then "cn=owners,ou=groups,dc=example,dc=org"
  ldap_group_membership = "memberof"
  ldap_group_scope      = "subtree"
}

resource "harbor_group" "developers" {
  group_name    = "developers"
  group_type    = 1
  ldap_group_dn = "cn=developers,ou=groups,dc=example,dc=org"
  depends_on    = [harbor_config_auth.main]
}

resource "harbor_project" "shop" {
  name = "shop"
}

resource "harbor_project_member_group" "developers" {
  project_id    = harbor_project.shop.id
  group_name    = harbor_group.developers.group_name
  role          = "developer" # then "maintainer"
  type          = "ldap"
  ldap_group_dn = harbor_group.developers.ldap_group_dn
}
