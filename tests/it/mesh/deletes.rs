//! The deletes that an invited site performs itself, and those that it forwards to an authority.

use tests::mesh::deletes::{hub_and_shop, until_status};
use tests::push;

#[test]
fn a_registry_client_deletes_through_an_authority_with_its_token() {
    let (hub, shop, ann) = hub_and_shop(&[]);
    let path = "/v2/library/app/manifests/1";
    push::image(&hub.admin(), "library/app", "1", "app");
    until_status(&shop, path, 200);
    let token = |actions: &str| {
        let answer = ann.get(&format!("/service/token?service=portolan&scope=repository:library/app:{actions}"));
        answer.expect(200).json()["token"].as_str().unwrap().to_owned()
    };
    let delete_with =
        |token: &str| shop.web().send("DELETE", path, &[("Authorization", &format!("Bearer {token}"))], &[]);
    assert!(!token("pull,push").contains('~'), "only a token for deletes carries the password");
    let token = token("*");
    // The site's own key makes this part, so it must not be enough.
    delete_with(token.split_once('~').unwrap().0).expect(403);
    delete_with(&token).expect(202);
    hub.web().get(path).expect(404);
}
