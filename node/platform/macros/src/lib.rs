//! Macros that shorten the build.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Derives nothing. It stands in for the derive of `schemars` when `api_types` is built without its feature `schemas`.
#[proc_macro_derive(JsonSchema, attributes(schemars))]
pub fn json_schema(_: TokenStream) -> TokenStream {
    TokenStream::new()
}

/// Boxes the future of a large, cold `async fn`, so that its own crate compiles it and not each caller. Its only generic
/// parameter may be `'a`, which all references get. An argument that the body does not name is dropped at the call.
/// `async_recursion` and `async_trait` add bounds between lifetimes, under which a proof of `Send` takes seconds.
#[proc_macro_attribute]
pub fn boxed(_: TokenStream, function: TokenStream) -> TokenStream {
    let mut tokens = function.into_iter().collect::<Vec<_>>().into_iter();
    let body = code("async move").into_iter().chain(tokens.next_back()).collect();
    let mut out = code("#[allow(clippy::needless_lifetimes, clippy::type_complexity)]");
    out.extend(tokens.by_ref().take_while(|token| token.to_string() != "async"));
    out.extend(tokens.by_ref().take(2).chain(code("<'a>")));
    out.extend(with_lifetimes(tokens.find(|token| matches!(token, TokenTree::Group(_))).into_iter().collect()));
    let output = if tokens.len() == 0 { code("()") } else { tokens.skip(2).collect() };
    out.extend([code("-> ::std::pin::Pin<Box<dyn Future<Output ="), output, code("> + Send + 'a>>")]);
    let call = code("Box::pin").into_iter().chain([Group::new(Delimiter::Parenthesis, body).into()]);
    out.into_iter().chain([Group::new(Delimiter::Brace, call.collect()).into()]).collect()
}

/// Gives `'a` to each reference without a lifetime, except in the arguments of a closure's type.
fn with_lifetimes(tokens: TokenStream) -> TokenStream {
    let (mut out, mut previous) = (TokenStream::new(), String::new());
    for mut token in tokens {
        out.extend((previous == "&" && token.to_string() != "'").then(|| code("'a")));
        if let (TokenTree::Group(group), false) = (&token, previous.starts_with("Fn")) {
            token = Group::new(group.delimiter(), with_lifetimes(group.stream())).into();
        }
        previous = token.to_string();
        out.extend([token]);
    }
    out
}

fn code(text: &str) -> TokenStream {
    text.parse().unwrap_or_default()
}
