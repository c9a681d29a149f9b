resource "harbor_project" "shop" {
  name                   = "shop"
  public                 = false
  storage_quota          = 10 # then 20
  vulnerability_scanning = true
  cve_allowlist          = ["CVE-2026-1"]
}

resource "harbor_user" "ann" {
  username  = "ann"
  password  = "Deck-Hand-4711"
  full_name = "Ann"
  email     = "ann@shop.example"
}

resource "harbor_project_member_user" "ann" {
  project_id = harbor_project.shop.id
  user_name  = harbor_user.ann.username
  role       = "developer" # then "maintainer"
}

resource "harbor_group" "crew" {
  group_name = "crew"
  group_type = 2
}

resource "harbor_project_member_group" "crew" {
  project_id = harbor_project.shop.id
  group_name = harbor_group.crew.group_name
  role       = "guest"
  type       = "internal"
}

resource "harbor_label" "stable" {
  name  = "stable"
  color = "#00AA00"
}

resource "harbor_label" "tested" {
  name       = "tested"
  project_id = harbor_project.shop.id
}

resource "harbor_robot_account" "ci" {
  name   = "ci"
  level  = "project"
  secret = "Aa1234567890"
  permissions {
    kind      = "project"
    namespace = harbor_project.shop.name
    access {
      action   = "pull"
      resource = "repository"
    }
  }
}

data "harbor_projects" "all" {
  depends_on = [harbor_project.shop]
}

data "harbor_users" "all" {
  depends_on = [harbor_user.ann]
}

data "harbor_robot_accounts" "all" {
  depends_on = [harbor_robot_account.ci]
}
