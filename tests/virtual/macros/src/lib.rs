//! The attribute that runs a test in virtual time.
#![allow(clippy::expect_used, reason = "a macro reports its misuse by a panic")]

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Takes the place of `#[test]`, and runs the function by `virtual_fleet::simulate`.
#[proc_macro_attribute]
pub fn test(_: TokenStream, function: TokenStream) -> TokenStream {
    let mut signature: Vec<TokenTree> = function.into_iter().collect();
    let body = signature.pop().expect("a function has a body");
    let name = signature.iter().skip_while(|token| token.to_string() != "fn").nth(1).expect("a function has a name");

    let mut arguments = tokens(&format!("concat!(module_path!(), \"::{name}\"), ||"));
    arguments.extend([body]);
    let mut call = tokens("::virtual_fleet::simulate");
    call.extend([TokenTree::from(Group::new(Delimiter::Parenthesis, arguments))]);

    let mut test = tokens("#[::core::prelude::v1::test]");
    test.extend(signature);
    test.extend([TokenTree::from(Group::new(Delimiter::Brace, call))]);
    test
}

fn tokens(code: &str) -> TokenStream {
    code.parse().expect("the code is valid")
}
